//! Carries out an operator's request to retry or drop failing work.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, Shown, SpeciesId};
use serde::Deserialize;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::codec::{self, Format};
use crate::delivery::DataPlane;
use crate::delivery::call_info::CallInfo;
use crate::delivery::species::wire_name;
use crate::durable::failing::{FailedWakeUps, FailingWork, WorkKind};
use crate::durable::format::record::Record;
use crate::durable::format::time::micros;
use crate::durable::format::wake_at::{WAKE_AFTER, WakeAt};
use crate::durable::inbox::operators;
use crate::durable::outbox::attempts::Route;
use crate::durable::outbox::backlog::STALLED_AFTER;
use crate::durable::retry::Remedy;
use crate::durable::signals::remedies::{Order, REMEDY};
use crate::durable::signals::wake;
use crate::durable::sleepers::failing::Scan;
use crate::durable::storage::Storage;
use crate::durable::storage::gate::Gate;
use crate::durable::storage::version::Version;
use crate::error::{CallError, RequestError};
use crate::inspector::Inspector;
use crate::inspector::failing::Share;
use crate::store::inbox::{self, Failing};
use crate::store::{Row, SLOTS, Status, StoreError, StoreErrorKind};

/// How long a request waits for a remedy, which then goes on without it.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// How many birds are treated at a time.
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

pub(super) struct Treatment {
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
    pub(crate) async fn treat(
        &self,
        remedy: Remedy,
        mut selection: Selection,
    ) -> Result<(usize, bool), RequestError> {
        let plane = self.flock.plane().clone();
        let storage = self.flock.require_storage()?;
        selection.species = selection.species.map(|it| wire_name(&plane, &it).into());
        let Share { birds, work, .. } = match selection.bird {
            Some(_) => Share::default(),
            None => self.shares().await.0,
        };
        let species = selection.species.clone().map_or(birds.into_keys().collect(), |it| vec![it]);
        let unwoken =
            work.into_iter().filter(FailingWork::waits_for_its_bird).map(|it| it.bird).collect();
        let changed = watch::Sender::new(0);
        let (done, outcome) = oneshot::channel();
        let count = changed.subscribe();
        let began = storage.clocks.system_time();
        let treatment =
            Treatment { plane: plane.clone(), storage, remedy, selection, began, changed };
        plane.spawn(async move {
            let treatment = Arc::new(treatment);
            let Err(outcome) = done.send(treatment.run(species, unwoken).await) else { return };
            let count = *treatment.changed.borrow();
            let outcome = outcome.map_err(|it| it.to_string());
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
        self.species.as_ref().is_none_or(|it| *it == row.species)
            && self.kind.is_none_or(|it| it == kind)
            && self.work.as_deref().is_none_or(|it| names.contains(&it))
    }
}

impl Treatment {
    /// Goes on after a bird that fails, and returns the first such error at the end. Nests have failed
    /// to wake the birds in `unwoken`, of which their rows show no sign.
    pub(super) async fn run(
        self: &Arc<Self>,
        species: Vec<String>,
        unwoken: BTreeSet<BirdName>,
    ) -> Result<(), RequestError> {
        self.treat_inbox().await.map_err(RequestError::Store)?;
        if self.selection.kind == Some(WorkKind::Inbox) {
            return Ok(());
        }
        if let Some(bird) = &self.selection.bird {
            return match self.treat(bird).await {
                // The rows of the inbox may be for a bird that doesn't exist.
                Err(RequestError::NoSuchBird) if *self.changed.borrow() > 0 => Ok(()),
                outcome => outcome,
            };
        }
        let mut birds = JoinSet::new();
        let mut outcome = Ok(());
        let stalled = self.began - micros(STALLED_AFTER) + 2 * WAKE_AFTER;
        for species in species {
            let mut scan = Scan::new(&self.storage, &species, 0..SLOTS);
            while let Some(page) = scan.next_page().await.map_err(RequestError::Store)? {
                for row in page.into_iter().filter(|it| {
                    let wake_at = WakeAt::decode(it.at);
                    wake_at.may_fail || wake_at.time <= stalled || unwoken.contains(&it.name)
                }) {
                    if birds.len() >= AT_ONCE {
                        outcome = outcome
                            .and(birds.join_next().await.and_then(Result::ok).unwrap_or(Ok(())));
                    }
                    let this = self.clone();
                    birds.spawn(async move { this.treat(&row.name).await });
                }
            }
        }
        birds.join_all().await.into_iter().fold(outcome, Result::and)
    }

    /// A row of the inbox has no species.
    async fn treat_inbox(&self) -> Result<(), StoreError> {
        let Selection { bird, species, kind, work, .. } = &self.selection;
        if species.is_some() || kind.is_some_and(|it| it != WorkKind::Inbox) {
            return Ok(());
        }
        let bird = bird.as_ref().map(|it| it.as_str().into());
        let rows = Failing { bird, work: work.clone(), until: self.began };
        let order = match self.remedy {
            Remedy::Retry => inbox::Order::Retry(rows),
            Remedy::Drop => inbox::Order::Drop(rows),
        };
        operators::apply(&self.storage, &order, |rows| {
            self.changed.send_modify(|count| *count += rows)
        })
        .await
    }

    async fn treat(&self, bird: &BirdName) -> Result<(), RequestError> {
        let row = self.storage.reads.load_patiently(bird).await.map_err(RequestError::Store)?;
        let row = row.ok_or(RequestError::NoSuchBird)?;
        let damaged = |why| StoreError::new(StoreErrorKind::Corrupt, format!("{bird}: {why}"));
        let record = match row.record.is_empty() {
            true => return Ok(()),
            false => {
                Record::decode(&row.record).map_err(|why| RequestError::Store(damaged(why)))?
            }
        };
        let wake_ups = self.try_to_wake(&row, &record).await;
        let work = self.selected(&row, &record, wake_ups.as_ref());
        if !work.is_empty() {
            let ids = |is_job| {
                let of_kind = work.iter().filter(|it| (it.kind == WorkKind::Job) == is_job);
                of_kind.map(|it| it.id.clone()).collect()
            };
            let order = Order { remedy: self.remedy, jobs: ids(true), reminders: ids(false) };
            let changed = match (self.remedy, &wake_ups) {
                (_, None) => self.apply(&row, record.clone(), order).await?,
                (Remedy::Drop, Some(_)) => {
                    self.apply_in_store(&row, record.clone(), order, true).await?
                }
                // The wake-up was the retry of all that is due. The rest becomes due.
                (Remedy::Retry, Some(_)) => self
                    .apply_in_store(&row, record.clone(), order, true)
                    .await
                    .map(|_| work.len())?,
            };
            self.changed.send_modify(|count| *count += changed);
            for it in work.iter().filter(|_| self.remedy == Remedy::Drop) {
                log_drop(bird, it.kind, &it.name, &it.id);
            }
        }
        self.treat_messages(&row, &record).await
    }

    /// Wakes a bird if any selected work is due. Returns the failure if the bird can't run.
    async fn try_to_wake(&self, row: &Row, record: &Record) -> Option<FailedWakeUps> {
        let failed = |why: String| FailedWakeUps { count: 1, last_at: self.began, why: why.into() };
        let due = self.selected(row, record, Some(&failed(String::new())));
        due.iter().find(|it| it.waits_for_its_bird())?;
        let plane = &self.plane;
        let species = SpeciesId::of(&row.species);
        match wake::wake(plane, &row.name, species, plane.hlc(), plane.settings.call_deadline).await
        {
            Err(
                error @ (CallError::NotHatched { .. }
                | CallError::Grounded { .. }
                | CallError::NoEligibleNest
                | CallError::UnknownSpecies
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
            let jobs = record.jobs.iter().flat_map(|it| &it.list);
            let others: Vec<_> =
                jobs.filter(|job| work.iter().all(|it| it.id != job.key)).collect();
            work.extend(others.into_iter().map(|job| FailingWork::of_job(row, job)));
        }
        work.retain(|it| self.selection.has(row, it.kind, [&it.name, &it.type_name, &it.id]));
        if self.remedy == Remedy::Retry && self.selection.bird.is_none() {
            work.retain(|it| record.failed_at(it.kind, &it.id) <= self.began);
        }
        work
    }

    /// The bird applies the order itself if it can run, because a write from here would supersede it.
    async fn apply(&self, row: &Row, record: Record, order: Order) -> Result<usize, RequestError> {
        if row.status == Status::Live {
            match self.send(row, &order).await {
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
        Order { remedy, jobs, reminders }: Order,
        cannot_wake: bool,
    ) -> Result<usize, RequestError> {
        let now = self.storage.clocks.system_time();
        let is_live = row.status == Status::Live;
        let mend = |name: &&String| match remedy {
            Remedy::Drop if cannot_wake => record.reminders.drop_overdue(name, now),
            _ => record.reminders.mend(name, remedy, now),
        };
        let mut changed = reminders.iter().filter(mend).count();
        if let Some(list) = record.jobs.as_mut().filter(|_| is_live || remedy == Remedy::Drop) {
            changed += jobs.iter().filter(|key| list.mend(key, remedy, now, |_| is_live)).count();
        }
        record.jobs.take_if(|it| it.list.is_empty());
        if changed > 0 {
            let gate = Gate::replacing(self.storage.clone(), row);
            gate.set_deadline(self.storage.clocks.now() + self.plane.settings.call_deadline);
            let committed = gate.commit_alone(Version::new(1, row.status, record)).await;
            committed.map_err(|_| RequestError::TimedOut)?;
        }
        Ok(changed)
    }

    async fn send(&self, row: &Row, order: &Order) -> Result<usize, CallError> {
        let plane = &self.plane;
        let species = SpeciesId::of(&row.species);
        let body =
            codec::encode_args("", Format::Extended, order).map_err(CallError::NotEncodable)?;
        let info = CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), species, REMEDY) };
        plane.call_encoded(row.name.as_str(), info, &body, plane.settings.call_deadline).await
    }

    /// Sends or withdraws the oldest message to each receiver, if it has stalled. Its sender learns of that
    /// at its next attempt. A parked message stays: it may have arrived, and a withdrawal would release
    /// those behind it.
    async fn treat_messages(&self, row: &Row, record: &Record) -> Result<(), RequestError> {
        let Some(outbox) = &record.outbox else { return Ok(()) };
        let Self { plane, storage, .. } = self;
        for (to, first) in
            outbox.receivers().filter_map(|to| Some((to, outbox.messages_to(to).next()?)))
        {
            let route = Route { plane, storage, from: &row.name, outbox: outbox.id, to };
            let number = first.number.to_string();
            let is_meant =
                self.selection.has(row, WorkKind::Message, [to.as_str(), &first.name, &number]);
            if !is_meant || !route.is_older(first, STALLED_AFTER) || route.may_be_forgotten(first) {
                continue;
            }
            let is_treated = match self.remedy {
                Remedy::Retry => route.send_again(first).await,
                Remedy::Drop => {
                    let is_handled = route.withdraw(first, first.number, true).await;
                    !is_handled.ok_or(RequestError::TimedOut)?
                }
            };
            self.changed.send_modify(|count| *count += usize::from(is_treated));
            if is_treated && self.remedy == Remedy::Drop {
                log_drop(&row.name, WorkKind::Message, to.as_str(), &number);
            }
        }
        Ok(())
    }
}

fn log_drop(bird: &BirdName, kind: WorkKind, name: &str, id: &str) {
    let bird = Shown(bird.as_str());
    let kind = kind.as_str();
    let name = Shown(name);
    let id = Shown(id);
    tracing::warn!(target: "flock_actix::audit", "an operator drops the {kind} {name} ({id}) of {bird}");
}
