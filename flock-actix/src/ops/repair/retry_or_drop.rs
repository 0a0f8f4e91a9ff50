//! Carries out an operator's request to retry or drop failing work.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, MessageId, Shown, SpeciesId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::base::codec;
use crate::base::collections::SortedSet;
use crate::base::error::{CallError, RequestError};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::species::wire_name;
use crate::durable::failing::{FailedWakeUps, FailingWork, WorkKind};
use crate::durable::format::record::Record;
use crate::durable::inbox::operators as inbox;
use crate::durable::jobs::operators as jobs;
use crate::durable::outbox::operators as outbox;
use crate::durable::reminders::operators as reminders;
use crate::durable::retry::Remedy;
use crate::durable::signals::remedies::{REMEDY, RemedyRequest};
use crate::durable::signals::wake;
use crate::durable::sleepers::operators as sleepers;
use crate::durable::storage::Storage;
use crate::durable::storage::gate::Gate;
use crate::durable::storage::version::Version;
use crate::ops::inspector::Inspector;
use crate::ops::inspector::failing::FailingSummary;
use crate::store::inbox::{Failing, Order as InboxOrder};
use crate::store::{Row, Status, StoreError, StoreErrorKind, WakeUp};

/// How long a request waits for the result. After that, the work goes on in the background.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// How many birds are processed at a time.
const AT_ONCE: usize = 64;

/// Which work is meant. Each field that is set must match.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Selection {
    pub(crate) bird: Option<BirdName>,
    pub(crate) species: Option<String>,
    pub(crate) kind: Option<WorkKind>,
    /// The name, the type or the id of the work.
    pub(crate) work: Option<String>,
    /// Must be set if no other field is, so that an empty request drops nothing.
    #[serde(default)]
    pub(crate) all: bool,
}

pub(super) struct RetryOrDrop {
    pub(super) plane: Arc<DataPlane>,
    pub(super) storage: Arc<Storage>,
    pub(super) remedy: Remedy,
    pub(super) selection: Selection,
    /// Work that fails after this time is left alone. It may be the work that was just retried.
    pub(super) began: i64,
    pub(super) changed: watch::Sender<usize>,
}

impl Inspector {
    /// Retries or drops all failing work that is selected, listed or not. Returns how much has changed, and
    /// whether that is all. If not, this nest goes on, and logs the end.
    pub(crate) async fn retry_or_drop(
        &self,
        remedy: Remedy,
        mut selection: Selection,
    ) -> Result<(usize, bool), RequestError> {
        let plane = self.flock.plane().clone();
        let storage = self.flock.require_storage()?;
        selection.species = selection.species.map(|name| wire_name(&plane, &name).into());
        let FailingSummary { birds, work, .. } = match selection.bird {
            Some(_) => FailingSummary::default(),
            None => self.gather_failing().await.0,
        };
        let species =
            selection.species.clone().map_or(birds.into_keys().collect(), |name| vec![name]);
        let failed_to_wake = work
            .into_iter()
            .filter(FailingWork::waits_for_its_bird)
            .map(|work| work.bird)
            .collect();
        let changed = watch::Sender::new(0);
        let (done, outcome) = oneshot::channel();
        let count = changed.subscribe();
        let began = storage.clocks.system_time();
        let task = RetryOrDrop { plane: plane.clone(), storage, remedy, selection, began, changed };
        plane.spawn(async move {
            let task = Arc::new(task);
            let Err(outcome) = done.send(task.run(species, failed_to_wake).await) else { return };
            let count = *task.changed.borrow();
            let outcome = outcome.map_err(|error| error.to_string());
            let why = outcome.err().unwrap_or("it is complete".into());
            tracing::info!(target: "flock_actix::audit", "{remedy:?} has changed {count}: {}", Shown(&why));
        });
        let is_complete = match tokio::time::timeout(ANSWER_WITHIN, outcome).await {
            Ok(outcome) => outcome.unwrap_or(Err(RequestError::Closed)).map(|()| true)?,
            Err(_) => false,
        };
        let count = *count.borrow();
        Ok((count, is_complete))
    }
}

impl Selection {
    /// The fields that select, for the log.
    pub(crate) fn words(&self) -> [Option<&str>; 4] {
        let Self { bird, species, kind, work, .. } = self;
        [
            bird.as_ref().map(BirdName::as_str),
            species.as_deref(),
            kind.map(WorkKind::as_str),
            work.as_deref(),
        ]
    }

    fn has(&self, row: &Row, kind: WorkKind, names: [&str; 3]) -> bool {
        self.species.as_ref().is_none_or(|species| *species == row.species)
            && self.kind.is_none_or(|wanted| wanted == kind)
            && self.work.as_deref().is_none_or(|name| names.contains(&name))
    }
}

impl RetryOrDrop {
    /// Goes on if one bird fails, and returns the first such error at the end.
    ///
    /// `failed_to_wake` has the birds that nests have failed to wake. They must be passed in, because their rows don't
    /// show that failure.
    pub(super) async fn run(
        self: &Arc<Self>,
        species: Vec<String>,
        failed_to_wake: SortedSet<BirdName>,
    ) -> Result<(), RequestError> {
        self.apply_to_inbox().await.map_err(RequestError::Store)?;
        if self.selection.kind == Some(WorkKind::Inbox) {
            return Ok(());
        }
        if let Some(bird) = &self.selection.bird {
            return match self.apply_to_bird(bird).await {
                // The rows of the inbox may be for a bird that doesn't exist.
                Err(RequestError::NoSuchBird) if *self.changed.borrow() > 0 => Ok(()),
                outcome => outcome,
            };
        }
        let mut birds = JoinSet::new();
        let mut outcome = Ok(());
        for species in species {
            let mut scan = sleepers::scan(&self.storage, &species);
            while let Some(page) = scan.next_page().await.map_err(RequestError::Store)? {
                let may_have_failing_work = |row: &WakeUp| {
                    sleepers::may_fail(row, self.began) || failed_to_wake.contains(&row.name)
                };
                for row in page.into_iter().filter(may_have_failing_work) {
                    if birds.len() >= AT_ONCE {
                        outcome = outcome
                            .and(birds.join_next().await.and_then(Result::ok).unwrap_or(Ok(())));
                    }
                    let this = self.clone();
                    birds.spawn(async move { this.apply_to_bird(&row.name).await });
                }
            }
        }
        birds.join_all().await.into_iter().fold(outcome, Result::and)
    }

    /// Rows of the inbox have no species, so a selection by species matches none of them.
    async fn apply_to_inbox(&self) -> Result<(), StoreError> {
        let Selection { bird, species, kind, work, .. } = &self.selection;
        if species.is_some() || kind.is_some_and(|kind| kind != WorkKind::Inbox) {
            return Ok(());
        }
        let bird = bird.as_ref().map(|name| name.as_str().into());
        let rows = Failing { bird, work: work.clone(), until: self.began };
        let order = match self.remedy {
            Remedy::Retry => InboxOrder::Retry(rows),
            Remedy::Drop => InboxOrder::Drop(rows),
        };
        let on_step = |rows| self.changed.send_modify(|count| *count += rows);
        inbox::apply(&self.storage, &order, on_step).await
    }

    async fn apply_to_bird(&self, bird: &BirdName) -> Result<(), RequestError> {
        let row = self.storage.reads.load_with_retries(bird).await.map_err(RequestError::Store)?;
        let row = row.ok_or(RequestError::NoSuchBird)?;
        let damaged = |why| StoreError::new(StoreErrorKind::Corrupt, format!("{bird}: {why}"));
        if row.record.is_empty() {
            return Ok(());
        }
        let record = Record::decode(&row.record).map_err(damaged).map_err(RequestError::Store)?;
        let wake_ups = self.try_to_wake(&row, &record).await;
        let work = self.selected(&row, &record, wake_ups.as_ref());
        if !work.is_empty() {
            let ids = |is_job| {
                let of_kind = work.iter().filter(|work| (work.kind == WorkKind::Job) == is_job);
                of_kind.map(|work| work.id.clone()).collect()
            };
            let order =
                RemedyRequest { remedy: self.remedy, jobs: ids(true), reminders: ids(false) };
            let changed = if wake_ups.is_none() {
                self.apply(&row, record.clone(), order).await?
            } else {
                let changed = self.apply_in_store(&row, record.clone(), order, true).await?;
                // The failed wake-up counts as the retry of all work that was due, and the other work has just been
                // made due. So all of it counts as retried.
                if self.remedy == Remedy::Retry { work.len() } else { changed }
            };
            self.changed.send_modify(|count| *count += changed);
            for dropped in work.iter().filter(|_| self.remedy == Remedy::Drop) {
                log_drop(bird, dropped.kind, &dropped.name, &dropped.id);
            }
        }
        self.apply_to_messages(&row, &record).await
    }

    /// Wakes a bird if any selected work is due. Returns the failure if the bird can't run.
    async fn try_to_wake(&self, row: &Row, record: &Record) -> Option<FailedWakeUps> {
        let failed = |why: String| FailedWakeUps { count: 1, last_at: self.began, why: why.into() };
        let due = self.selected(row, record, Some(&failed(String::new())));
        due.iter().find(|work| work.waits_for_its_bird())?;
        let plane = &self.plane;
        let species = SpeciesId::of(&row.species);
        match wake::wake(plane, &row.name, species, plane.hlc(), plane.settings.call_deadline).await
        {
            Err(
                error @ (CallError::NotHatched { .. }
                | CallError::Grounded { .. }
                | CallError::NoEligibleNest
                | CallError::NoSuchBird),
            ) => Some(failed(error.to_string())),
            _ => None,
        }
    }

    fn selected(
        &self,
        row: &Row,
        record: &Record,
        wake_ups: Option<&FailedWakeUps>,
    ) -> Vec<FailingWork> {
        let mut work = FailingWork::in_row(row, record, wake_ups);
        // A job that doesn't fail can be dropped, too, but only by name.
        if self.remedy == Remedy::Drop
            && self.selection.bird.is_some()
            && self.selection.work.is_some()
        {
            let others: Vec<_> = jobs::as_work(row, record)
                .filter(|job| work.iter().all(|failing| failing.id != job.id))
                .collect();
            work.extend(others);
        }
        work.retain(|work| {
            self.selection.has(row, work.kind, [&work.name, &work.type_name, &work.id])
        });
        if self.remedy == Remedy::Retry && self.selection.bird.is_none() {
            work.retain(|work| record.failed_at(work.kind, &work.id) <= self.began);
        }
        work
    }

    /// The bird applies the order itself if it can run, because a write from here would make its next commit fail.
    async fn apply(
        &self,
        row: &Row,
        record: Record,
        order: RemedyRequest,
    ) -> Result<usize, RequestError> {
        if row.status == Status::Live {
            match send_order(&self.plane, row, REMEDY, &order).await {
                Ok(changed) => return Ok(changed),
                Err(CallError::TimedOut | CallError::OutcomeUnknown) => {
                    return Err(RequestError::TimedOut);
                }
                Err(_) => {}
            }
        }
        self.apply_in_store(row, record, order, false).await
    }

    async fn apply_in_store(
        &self,
        row: &Row,
        mut record: Record,
        order: RemedyRequest,
        cannot_wake: bool,
    ) -> Result<usize, RequestError> {
        let now = self.storage.clocks.system_time();
        let changed = reminders::apply_remedy(&mut record, &order, cannot_wake, now)
            + jobs::apply_remedy(&mut record, &order, row.status, now);
        if changed > 0 {
            let gate = Gate::replacing(self.storage.clone(), row);
            gate.set_deadline(self.storage.clocks.now() + self.plane.settings.call_deadline);
            let committed = gate.commit_alone(Version::new(1, row.status, record)).await;
            committed.map_err(|_| RequestError::TimedOut)?;
        }
        Ok(changed)
    }

    async fn apply_to_messages(&self, row: &Row, record: &Record) -> Result<(), RequestError> {
        for oldest in outbox::oldest(&self.plane, &self.storage, &row.name, record) {
            let [to, message, number] = oldest.names();
            if self.selection.has(row, WorkKind::Message, [&to, &message, &number])
                && oldest.apply_remedy(self.remedy).await?
            {
                self.changed.send_modify(|count| *count += 1);
                if self.remedy == Remedy::Drop {
                    log_drop(&row.name, WorkKind::Message, &to, &number);
                }
            }
        }
        Ok(())
    }
}

/// Sends an order to the bird of this row. Returns how much of its work has changed.
pub(super) async fn send_order(
    plane: &Arc<DataPlane>,
    row: &Row,
    message: MessageId,
    order: &(impl Serialize + DeserializeOwned),
) -> Result<usize, CallError> {
    let species = SpeciesId::of(&row.species);
    let body = codec::encode_args("", order).map_err(CallError::NotEncodable)?;
    let info = CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), species, message) };
    plane.call_encoded(row.name.as_str(), info, &body, plane.settings.call_deadline).await
}

fn log_drop(bird: &BirdName, kind: WorkKind, name: &str, id: &str) {
    let bird = Shown(bird.as_str());
    let kind = kind.as_str();
    let name = Shown(name);
    let id = Shown(id);
    tracing::warn!(target: "flock_actix::audit", "an operator drops the {kind} {name} ({id}) of {bird}");
}
