//! What the supervisor of a durable bird does before and after each instance: it loads the row, and
//! waits for the last commit.
//!
//! If the registry and the store disagree about a name, the row decides. For example, `order-7`
//! sleeps, and a second request starts it. The instance finds a live row with the idempotency key
//! of the first request, and reports `Input::Displaced`. The request gets `AlreadyExists`. The same
//! happens if the row has another species or other labels.
//!
//! A started bird may also find a row that is stopped or deleted. The receipt of its start request tells what that
//! means. That receipt commits with the bird's creation, and again with its end.
//!
//! - If the receipt is there, this very bird has ended, and the instance ends, too.
//! - If it is missing, an earlier bird of the name has ended, and the instance creates the new one.
//!
//! Version 0.1.2 has stored no receipts for start requests. So Flock writes an extra receipt with each deletion
//! marker, which shows that the start's receipt can be relied on. A marker without that extra receipt may be this
//! bird's own. An instance that finds such a marker ends, unless this is the bird's first hatch.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{EndWhy, Event, Origin, SpeciesId, Suspension, Time, Why};
use tokio::time::{Instant, sleep};

use crate::base::error::{CallError, RequestError};
use crate::base::runtime::bugs::{Bug, planted};
use crate::base::runtime::panics::caught;
use crate::cluster::control::read_lease::Epoch;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::call_info::{IF_EXISTS, WAKE};
use crate::cluster::delivery::orders::InstanceEnd;
use crate::cluster::delivery::species::{Sleep, Species};
use crate::durable::calls::admission::{RequiredRead, fail_calls};
use crate::durable::deaths::PAUSE_REASON;
use crate::durable::engine::Engine;
use crate::durable::format::receipts::RequestReceipt;
use crate::durable::format::record::{CreationId, Record};
use crate::durable::jobs::attempts::Attempts;
use crate::durable::life::loaded::LoadedInstance;
use crate::durable::life::row_end::{Goal, RowEnd};
use crate::durable::life::{unread_work, wake_ups};
use crate::durable::logs::items::{self, Items};
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::signals::rewrite;
use crate::durable::storage::Storage;
use crate::durable::storage::client::READ_AGAIN_AFTER;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::key_filter::KeyFilter;
use crate::durable::storage::pending_commit::PendingCommit as _;
use crate::durable::storage::reads::FirstRead;
use crate::durable::storage::rollback_detector::ConfirmedCommits;
use crate::durable::transactions::orphans;
use crate::durable::turns::machine::{End, Halt};
use crate::durable::turns::{Committed, Turns};
use crate::engine::bird::HatchWhy;
use crate::engine::bird::handlers::Handlers;
use crate::engine::flock::Flock;
use crate::engine::versions::state::State;
use crate::store::{Row, Status, StoreError, StoreErrorKind};

/// The pause before a failed attempt to stop or erase a row is repeated.
const MARK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// A durable bird on this nest, through all its instances.
pub(crate) struct StoredBird {
    entry: Arc<BirdEntry>,
    storage: Arc<Storage>,
    handlers: &'static Handlers,
    origin: Origin,
    /// The state that the bird has brought from a nest on which its species isn't durable yet.
    snapshot: Option<Bytes>,
    /// Identifies the bird that the last instance has loaded or was about to create, among all that have had this
    /// name.
    creation_id: Option<CreationId>,
    /// The instance that is hatching or running, or whose last commit is still to come.
    instance: Option<Rc<LoadedInstance>>,
    /// Whether an earlier instance on this nest has read or written a live row.
    had_row: bool,
    was_superseded: bool,
    /// Whether the row has got a new stamp since the bird came here, which keeps out all earlier writes.
    is_fenced: bool,
    /// What the previous instance on this nest has committed.
    previous: Option<Box<ConfirmedCommits>>,
    /// The reminder whose handler an earlier instance on this nest didn't finish.
    interrupted: Option<Box<StoredReminder>>,
    /// The attempts at jobs outlive the instances. Set once an instance may have a job.
    attempts: Option<Rc<Attempts>>,
}

/// What the store has under a bird's name.
pub(crate) struct StoredData {
    row: Option<Row>,
    entries: Vec<(Bytes, Bytes)>,
    items: Items,
    keys: Option<KeyFilter>,
    epoch: Option<Epoch>,
    generation: u64,
    /// Whether the start request of the registry's record has created its bird, which has ended since.
    is_over: bool,
    /// Whether a transaction may still commit a write of an earlier instance.
    must_fence: bool,
}

impl StoredBird {
    pub(crate) fn new(
        flock: &Flock,
        entry: &Arc<BirdEntry>,
        handlers: &'static Handlers,
        origin: Origin,
        snapshot: Option<Bytes>,
    ) -> Option<Self> {
        Some(Self {
            entry: entry.clone(),
            storage: flock.storage()?.clone(),
            handlers,
            origin,
            snapshot,
            creation_id: None,
            instance: None,
            had_row: false,
            was_superseded: false,
            is_fenced: false,
            previous: None,
            interrupted: None,
            attempts: None,
        })
    }

    /// Reads the bird's row and map. If the store fails, a first hatch fails. A later hatch retries until the store
    /// works.
    pub(crate) fn read(
        &self,
        why: Why,
        is_first_hatch: bool,
    ) -> impl Future<Output = Result<StoredData, InstanceEnd>> + use<> {
        let entry = self.entry.clone();
        let storage = self.storage.clone();
        let request = self.origin.request;
        let is_fenced = self.is_fenced;
        async move {
            rewrite::wait_for_write(&entry).await;
            let read = || async {
                let must_fence =
                    async { Ok(!is_fenced && orphans::may_exist(&storage, why).await?) };
                let (found, must_fence) = tokio::try_join!(biased; find(&storage, &entry, request, is_first_hatch), must_fence)?;
                Ok(found.map(|found| StoredData { must_fence, ..found }))
            };
            loop {
                match storage.client.with_retries(read).await {
                    Ok(Some(found)) => {
                        if let Some(row) = found.row.as_ref().filter(|_| is_first_hatch)
                            && !wake_ups::may_hatch(&storage, &entry, row).await
                        {
                            return Err(InstanceEnd::NotHatched(format!(
                                "its hatch pauses: {PAUSE_REASON}"
                            )));
                        }
                        return Ok(found);
                    }
                    Ok(None) => sleep(READ_AGAIN_AFTER).await,
                    Err(error) => {
                        fail_calls(&entry, RequiredRead::Row, &error);
                        if is_first_hatch {
                            return Err(InstanceEnd::NotHatched(format!(
                                "the store fails: {error}"
                            )));
                        }
                    }
                }
            }
        }
    }

    /// Prepares an instance from the row. `args` are those of the registry's record, which count
    /// only if the bird is new.
    pub(crate) fn open(
        &mut self,
        StoredData { row, entries, items, keys, epoch, generation, is_over, must_fence }: StoredData,
        args: &Bytes,
        why: Why,
        is_first_hatch: bool,
    ) -> Result<Box<Engine>, InstanceEnd> {
        let plane = self.entry.home.clone();
        let unknown = || InstanceEnd::NotHatched("this nest doesn't know the species".into());
        let species = plane.species(self.handlers.id).ok_or_else(unknown)?;
        let stamp = row.as_ref().map(|row| row.stamp);
        let base = BaseRow::of(row.as_ref());
        if let Some(previous) = self.previous.take() {
            self.storage.rollback_detector.compare(&previous, stamp);
        }
        let marker =
            row.as_ref().filter(|row| row.status == Status::Deleted && !row.record.is_empty());
        let marker = marker
            .map(|row| Record::decode(&row.record))
            .transpose()
            .map_err(InstanceEnd::NotHatched)?;
        let previous_row = row.as_ref().filter(|row| row.status != Status::Live).cloned();
        let row = row.filter(|row| row.status != Status::Deleted);
        let has_row = row.as_ref().is_some_and(|row| row.status == Status::Live);
        if let Some(row) = row.as_ref().filter(|row| row.species != species.name) {
            return Err(if has_row {
                self.displaced(species, &row.species)
            } else {
                InstanceEnd::NotHatched(format!(
                    "the store keeps the state of a stopped bird of species {} under this name; \
                     erase it with `Flock::delete`",
                    row.species
                ))
            });
        }
        let old = row.map(|row| Record::decode(&row.record)).transpose();
        let mut record = match old.map_err(InstanceEnd::NotHatched)? {
            Some(record) if has_row => self.check_stored(record, species)?,
            _ if is_over => return Err(gone(is_first_hatch)),
            stopped => {
                self.check_new(species, stamp.is_some(), why, is_first_hatch)?;
                self.new_record(stopped, species, args, is_first_hatch)?
            }
        };
        if let Some(marker) = marker {
            record.outbox = marker.outbox;
        }
        if stamp.is_some() {
            self.snapshot = None;
        } else if let Some(value) = self.snapshot.clone() {
            record.state = Some(State { version: State::MIGRATED, value });
        }
        record.crash_marker = None;
        if plane.builds.differ() {
            unread_work::note(&self.entry, species, self.handlers, &record);
        }
        self.creation_id = Some(record.creation_id);
        let gate =
            Gate::new(self.storage.clone(), self.entry.name.clone(), species.name.into(), base);
        let args = record.args.clone();
        let is_on_demand = matches!(record.creation_id, CreationId::Call(_));
        let views = self.storage.views.of(species.name);
        if record.jobs.is_some() || !self.storage.jobs.kinds_of(species.name).is_empty() {
            self.attempts.get_or_insert_default();
        }
        // Nothing wakes a stopped row, so the bird that takes over its work needs a live one.
        let inherits_work =
            !has_row && (record.jobs.is_some() || record.reminders.due_at().is_some());
        let turns = Turns::new(
            gate,
            Committed { record, entries, items, keys, has_row, previous_row, views },
        );
        let creates_bird = !has_row && self.origin.request.is_some();
        if creates_bird || inherits_work {
            turns.change(|parts, turn| parts.state.write(turn));
        }
        if must_fence {
            turns.change(|parts, _| parts.receipts.restamp());
        }
        if let Some(reminder) = &self.interrupted {
            turns.change(|parts, turn| parts.reminders.back_off(turn, reminder));
        }
        let is_wake = has_row && (is_first_hatch || why == Why::Wake);
        species.wakes.fetch_add(is_wake.into(), Ordering::Relaxed);
        // If its nest dies, the core hatches a bird with the record of a start request at once. So such a
        // bird first sleeps as usual, which removes that record.
        let stays_awake =
            species.sleep == Sleep::WhenMemoryIsShort && self.origin.request.is_none();
        let attempts = self.attempts.clone();
        let loaded = LoadedInstance {
            turns,
            args,
            is_on_demand,
            has_row,
            stays_awake,
            epoch,
            generation,
            creates_bird,
            attempts,
            last_stop: self.origin.last_stop,
        };
        let loaded = self.instance.insert(Rc::new(loaded)).clone();
        Ok(Engine::new(loaded, self.entry.clone(), self.handlers))
    }

    pub(crate) fn args(&self) -> Option<&Bytes> {
        Some(&self.instance.as_ref()?.args)
    }

    /// Whether a call has created the bird.
    pub(crate) fn is_on_demand(&self) -> bool {
        self.instance.as_ref().is_some_and(|instance| instance.is_on_demand)
    }

    pub(crate) fn may_have_row(&self) -> bool {
        self.instance.as_ref().is_some_and(|instance| instance.may_have_row())
    }

    /// Delays a departure if attempts at jobs are under way, and returns their number.
    pub(crate) fn delay_move(&self, why: Suspension) -> Option<usize> {
        self.attempts.as_ref()?.delay_move(why)
    }

    #[inline]
    pub(crate) fn delays_move(&self) -> bool {
        self.attempts.as_ref().is_some_and(|attempts| attempts.delays_move())
    }

    /// Ready when a move that was delayed may go on.
    pub(crate) fn poll_move(&self, task: &Waker) -> Poll<Suspension> {
        let Some(attempts) = &self.attempts else { return Poll::Pending };
        attempts.poll_move(self.entry.home.settings.drain_timeout, || self.has_lost_store(), task)
    }

    /// Call this before the bird hatches again.
    pub(crate) fn forget_instance(&mut self) {
        let Some(instance) = self.instance.take() else { return };
        // If the store has refused to create a started bird, the next instance tries again.
        let is_uncreated = instance.creates_bird && instance.turns.gate().last_committed() == 0;
        self.had_row |= instance.may_have_row() && !is_uncreated;
        self.previous = instance.turns.gate().confirmed_commits().map(Box::new);
        self.is_fenced |= self.previous.is_some();
        self.interrupted =
            instance.turns.parts().reminders.interrupted().or(self.interrupted.take());
    }

    /// Checks that the stored bird is the one that the registry means.
    fn check_stored(&self, record: Record, species: &Species) -> Result<Record, InstanceEnd> {
        let is_same =
            self.origin.request.is_none_or(|key| record.creation_id == CreationId::Start(key));
        if is_same && record.labels == self.origin.labels {
            Ok(record)
        } else {
            Err(self.displaced(species, species.name))
        }
    }

    /// Ends an instance that has found a live row of another bird, whose species is `stored`.
    fn displaced(&self, species: &Species, stored: &str) -> InstanceEnd {
        species.needs_look_ups.fetch_or(self.origin.request.is_none(), Ordering::Relaxed);
        InstanceEnd::Displaced(SpeciesId::of(stored))
    }

    /// Checks that a name without a live row may get a new bird. The registry's record can outlast a stop or a
    /// deletion, for example beyond a partition. `has_ended` says whether the store has a stopped row or a deletion
    /// marker, which may be that of an earlier bird.
    fn check_new(
        &self,
        species: &Species,
        has_ended: bool,
        why: Why,
        is_first_hatch: bool,
    ) -> Result<(), InstanceEnd> {
        if self.origin.request.is_some() {
            let is_gone = !is_first_hatch && self.had_row;
            return if is_gone { Err(InstanceEnd::Itself) } else { Ok(()) };
        }
        // A wake-up was meant for the bird that has ended. Only a call starts a new one.
        let (wake_ups, is_called) = self.entry.with(|state| {
            let wake_ups =
                state.inbox.take_if(|call| matches!(call.info().message, WAKE | IF_EXISTS));
            (wake_ups, !state.inbox.is_empty())
        });
        let is_only_woken = !wake_ups.is_empty() && !is_called;
        self.entry.fail_all(wake_ups, &CallError::NoSuchBird);
        // A bird that moves for the sake of a call may have no row yet. If it ended here, the call would start it on
        // the old build again.
        let is_diverted = self.origin.is_diverted && !planted(Bug::EndlessMoves);
        let has_moved = why == Why::NestLost || (why == Why::Move && !is_diverted);
        let is_left_over =
            self.had_row || !self.origin.labels.is_empty() || (has_ended && has_moved);
        // If this instance ends, the next call makes a new record in the registry, which the old stop can't remove.
        if is_only_woken || is_left_over {
            Err(InstanceEnd::Displaced(SpeciesId::of(species.name)))
        } else {
            Ok(())
        }
    }

    /// Makes the record of a bird whose name has no live row.
    fn new_record(
        &self,
        stopped: Option<Record>,
        species: &Species,
        args: &Bytes,
        is_first_hatch: bool,
    ) -> Result<Record, InstanceEnd> {
        let gone = || gone(is_first_hatch);
        if is_first_hatch && stopped.is_none() {
            let checked = self.entry.home.check_new_name(&self.entry.name, species);
            checked.map_err(InstanceEnd::NoSuchThing)?;
        }
        let (creation_id, args) = match self.origin.request.map(CreationId::Start) {
            Some(creation_id)
                if stopped.as_ref().is_some_and(|stopped| stopped.creation_id == creation_id) =>
            {
                return Err(gone());
            }
            Some(creation_id) => (creation_id, args.clone()),
            None => {
                let args_of_name = species.args_of_name.ok_or_else(gone)?;
                let args = caught(|| args_of_name(self.entry.name.as_str()));
                let args = args.map_err(InstanceEnd::NotHatched)?.ok_or_else(gone)?;
                (CreationId::Call(self.storage.random()), args.map_err(InstanceEnd::NotHatched)?)
            }
        };
        let labels = self.origin.labels.clone();
        Ok(match stopped {
            Some(stopped) => Record { creation_id, args, labels, ..stopped },
            None => Record::new(creation_id, args, labels),
        })
    }

    /// Corrects the reason that the nest's core gives for a hatch. The core doesn't know that a bird
    /// was stored.
    pub(crate) fn why(&self, why: HatchWhy) -> HatchWhy {
        match why {
            _ if self.was_superseded => HatchWhy::Superseded,
            HatchWhy::Start if self.instance.as_ref().is_some_and(|instance| instance.has_row) => {
                HatchWhy::Wake
            }
            why => why,
        }
    }

    /// Closes the turns of an instance that has ended. The future resolves when they are committed,
    /// or can no longer be, and their casts have left.
    pub(crate) fn last_commit(&self) -> impl Future<Output = ()> + use<> {
        let committed = self.instance.as_ref().map(|instance| {
            let turns = &instance.turns;
            turns.end(End::Close { stops_bird: false });
            let casts = turns.has_deferred_casts().then(|| turns.send_queue().flushed());
            (turns.gate().committed(turns.version()), casts)
        });
        async {
            if let Some((committed, casts)) = committed {
                // The callers have got the error, and the next instance reads the store.
                let _ = committed.await;
                if let Some(casts) = casts {
                    casts.await;
                }
            }
        }
    }

    /// Whether the store has refused a change of the last instance, or the instance has given it up.
    fn has_lost_changes(&self) -> bool {
        self.instance.as_ref().is_some_and(|instance| !instance.turns.is_committed())
    }

    /// Reports why the last instance ended, if it was superseded or had a state that can't be stored. Also reports
    /// the handlers of reminders that its end has interrupted.
    fn report_halt(&mut self) {
        self.instance.iter().for_each(|instance| {
            instance.turns.parts().reminders.report_cut_handlers(instance.turns.gate())
        });
        let halt =
            self.instance.as_ref().and_then(|instance| instance.turns.machine().why_halted());
        self.was_superseded = matches!(halt, Some(Halt::Superseded));
        let bird = self.entry.name.clone();
        match halt {
            Some(Halt::Superseded) if !self.has_lost_store() => {
                self.storage.client.counters.superseded.fetch_add(1, Ordering::Relaxed);
                self.storage.report(Event::Superseded(bird));
            }
            Some(Halt::NotEncodable { why: reason, is_reported: true }) => {
                self.storage.report(Event::Crashed { bird, reason });
            }
            _ => {}
        }
    }

    /// Waits for the last commit of a bird that leaves this nest. If the store takes longer than
    /// the drain timeout, the changes that no caller has seen are given up. Returns how the instance has
    /// ended, as the store sees it.
    pub(crate) async fn finish(&mut self, end: InstanceEnd) -> InstanceEnd {
        self.drain().await;
        self.report_halt();
        match end {
            // The bird has stopped itself on old state. The store has refused that, like any change.
            InstanceEnd::Itself if self.has_lost_changes() => InstanceEnd::Outdated,
            end => end,
        }
    }

    /// Waits until the casts of the instance that has ended have left, or are given up with their commit.
    pub(crate) async fn send_deferred_casts(&self) {
        if self.instance.as_ref().is_some_and(|instance| instance.turns.has_deferred_casts()) {
            self.drain().await;
        }
    }

    async fn drain(&self) {
        let plane = &self.entry.home;
        let last_commit = self.last_commit();
        self.give_up_if_store_is_lost();
        tokio::select! {
            biased;
            () = last_commit => {}
            () = plane.shutdown.out_of_time(Instant::now() + plane.settings.drain_timeout) => {
                self.instance.iter().for_each(|instance| instance.turns.gate().abandon());
            }
        }
    }

    /// Gives up the changes that no caller has seen, if the bird leaves because this nest has lost the
    /// store. Waiting for their commit would only keep the bird from a nest that has it.
    pub(crate) fn give_up_if_store_is_lost(&self) {
        if self.has_lost_changes() && self.has_lost_store() {
            self.instance.iter().for_each(|instance| instance.turns.gate().abandon());
        }
    }

    fn has_lost_store(&self) -> bool {
        let view = self.entry.home.view();
        let profile = view.member(view.me()).map(|me| &me.profile);
        let offers = |species: &Species| {
            profile.is_none_or(|own| own.is_durable(SpeciesId::of(species.name)))
        };
        !self.entry.species().is_none_or(offers) && self.storage.client.problem().is_some()
    }

    /// Marks the row as stopped if the bird ends for good, or erases it if a deletion has stopped the
    /// bird. The name isn't free until that is done, however long the store is unavailable.
    pub(crate) async fn stop_if_ended(&self, end: &InstanceEnd) {
        let last = self.instance.as_ref();
        let has_row = self.may_have_row();
        let ends = match end {
            InstanceEnd::Stopped(EndWhy::Stopped, _) => true,
            InstanceEnd::Itself | InstanceEnd::NoSuchThing(_) => has_row,
            // A start request fails, so its name must be free again.
            InstanceEnd::NotHatched(_) => has_row && self.origin.request.is_some(),
            _ => false,
        };
        let is_done = last.is_some_and(|last| {
            last.turns.is_committed() && last.turns.parts().row.status != Status::Live
        });
        let deletion = self.storage.deletions.take(&self.entry.name);
        let deletion = deletion.map(|(request, deadline)| (Goal::Erase(request), deadline));
        let deletion = deletion.filter(|_| matches!(end, InstanceEnd::Stopped(..)));
        let plane = &self.entry.home;
        // A nest that shuts down ends its birds as if they were stopped.
        if !ends || is_done || plane.is_closed() {
            return;
        }
        let creation_id = self.creation_id.or(self.origin.request.map(CreationId::Start));
        let mark = async {
            for (goal, deadline) in
                deletion.into_iter().chain([(Goal::Stop(creation_id), Time::NEVER)])
            {
                if self.end_row(goal, deadline).await {
                    break;
                }
            }
            self.spare_calls_for_successor(creation_id).await;
        };
        tokio::select! {
            biased;
            () = mark => {}
            () = plane.shutdown.cut_short() => {}
        }
    }

    /// Fails the waiting calls with a temporary error if the name already has a new bird. The other side of a
    /// partition can start one as soon as the row has ended, and `NoSuchBird` would then be wrong.
    async fn spare_calls_for_successor(&self, own: Option<CreationId>) {
        let Self { entry, storage, .. } = self;
        if entry.with(|state| state.inbox.is_empty()) {
            return;
        }
        if let Ok(Some(row)) = storage.reads.load(&entry.name).await
            && row.status == Status::Live
            && Record::decode(&row.record).is_ok_and(|record| Some(record.creation_id) != own)
        {
            fail_calls(
                entry,
                RequiredRead::Row,
                &"another nest has started a new bird of this name",
            );
        }
    }

    /// Returns whether it has replaced the row.
    async fn end_row(&self, goal: Goal, deadline: Time) -> bool {
        let mut end = RowEnd::new(&self.storage, &self.entry.name, goal, deadline);
        while !self.entry.home.is_closed() && self.storage.clocks.now() < deadline {
            match end.attempt().await {
                Ok(true) => return end.replaced.is_some(),
                Ok(false) => {}
                Err(RequestError::Store(error)) if error.kind() == StoreErrorKind::Corrupt => break,
                Err(_) => sleep(MARK_AGAIN_AFTER).await,
            }
        }
        false
    }
}

/// How a bird ends whose record in the registry has outlasted it.
fn gone(is_first_hatch: bool) -> InstanceEnd {
    if is_first_hatch {
        InstanceEnd::NoSuchThing("it was stopped before it hatched".into())
    } else {
        InstanceEnd::Itself
    }
}

/// `request` is the key of the bird's start request. Returns `None` if another instance has committed
/// between the reads.
async fn find(
    storage: &Storage,
    entry: &BirdEntry,
    request: Option<u64>,
    is_first_hatch: bool,
) -> Result<Option<StoredData>, StoreError> {
    let name = &entry.name;
    let generation = storage.client.generation();
    // A rollback that is noticed later would supersede this instance, too.
    storage.rollback_detector.verify().await?;
    let epoch = storage.client.read_lease.epoch(storage.clocks.now());
    let looked_up = entry.with(|state| state.take_looked_up());
    let FirstRead { row, entries, keys } = storage.reads.bird(name, looked_up).await?;
    let may_be_over = row.as_ref().map_or(!is_first_hatch, |row| row.status != Status::Live);
    let is_over = match request.filter(|_| may_be_over) {
        Some(key) => {
            let keys =
                [RequestReceipt::Start(key), RequestReceipt::Marker].map(RequestReceipt::key);
            let is_marker = row.as_ref().is_some_and(|row| row.status == Status::Deleted);
            match storage.reads.receipts(name, &keys).await?[..] {
                [Some(_), _] => true,
                // A marker of version 0.1.2 may be this bird's, which must not come back.
                [None, None] => is_marker && !is_first_hatch,
                _ => false,
            }
        }
        None => false,
    };
    if is_over && storage.reads.load(name).await? != row {
        return Ok(None);
    }
    let parts = match &row {
        Some(row) => {
            let items = items::newest(storage, row, entries.as_ref()).await?;
            items.zip(storage.reads.map(row, entries).await?)
        }
        None => Some(Default::default()),
    };
    Ok(parts.map(|(items, entries)| StoredData {
        row,
        entries,
        items,
        keys,
        epoch,
        generation,
        is_over,
        must_fence: false,
    }))
}
