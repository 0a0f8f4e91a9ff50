//! [`Engine`], the interface between actix and everything else in `durable`. Each instance of a durable bird has one.
//!
//! The instance [polls](Engine::poll) its actor through the engine. Within that poll, the pump lets the
//! engine [drive](Engine::drive) the bird. Each message is [admitted](Engine::admit) and
//! [run](Engine::run), and its handler passes the [answer](Engine::answer) back. When the poll ends, the
//! engine hands the changes to the committer.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};

use flock_proto::{MessageId, Time};
use tokio::time::Instant;

use crate::base::error::CallError;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::call_info::WAKE;
use crate::cluster::delivery::envelope::{EncodedCall, Envelope};
use crate::cluster::delivery::reply::AnswerTo;
use crate::cluster::memory::UseHistory;
use crate::durable::calls::admission::{Admission, RequiredRead};
use crate::durable::calls::answers::{Answer, Answers, DeferredAnswer, UndoWatcher};
use crate::durable::calls::dispatch::{self, Dispatch};
use crate::durable::calls::methods;
use crate::durable::calls::orderly_restart::{self, OrderlyRestart};
use crate::durable::calls::terms::Wrapped;
use crate::durable::flags::own::OwnFlags;
use crate::durable::handle::EngineHandle;
use crate::durable::inbox::json;
use crate::durable::jobs::runner::JobRunner;
use crate::durable::life::footprint::Footprint;
use crate::durable::life::loaded::LoadedInstance;
use crate::durable::life::stay_awake;
use crate::durable::outbox::dispatcher;
use crate::durable::reminders::runner::ReminderRunner;
use crate::durable::sleepers::due::WOKEN_AGAIN_WITHIN;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::engine::bird::any_actor::{AnyActor, Polled, Script};
use crate::engine::bird::handlers::Handlers;
use crate::engine::calls::deferred_casts::{Deferral, MessageKind};
use crate::engine::flock::Flock;
use crate::engine::in_flight::InFlight;

/// A bird yields once it has encoded this much of its state in one poll. The store then commits the first changes
/// while the bird makes the next, and the other birds of the thread get to run.
const STATE_BYTES_PER_POLL: u64 = 128 << 10;

pub(crate) struct Engine {
    turns: Rc<Turns>,
    loaded: Rc<LoadedInstance>,
    entry: Arc<BirdEntry>,
    handlers: &'static Handlers,
    in_flight: Rc<InFlight>,
    admission: RefCell<Admission>,
    answers: Answers,
    uses: Option<Arc<UseHistory>>,
    /// The bird's version before the first message of this poll.
    first_version: Cell<u64>,
    /// Whether a transaction has taken the bird since its jobs and waiters last ran.
    was_taken: Cell<bool>,
    orderly_restart: OrderlyRestart,
    /// `None` while the bird hatches.
    own_work: RefCell<Option<OwnWork>>,
}

/// What a bird does without a message.
struct OwnWork {
    reminders: ReminderRunner,
    jobs: Option<Box<JobRunner>>,
    flags: OwnFlags,
    footprint: Footprint,
}

/// What has happened in [`Engine::drive`].
#[derive(Default)]
pub(crate) struct DriveOutcome {
    pub(crate) has_fired: bool,
    pub(crate) has_held_messages_back: bool,
    /// Whether the bird has no idle time for now.
    pub(crate) stays_awake: bool,
    /// The bytes that the bird takes in memory, if it has changed.
    pub(crate) new_size: Option<usize>,
}

/// Why an instance must end, although its code hasn't panicked.
pub(crate) enum Halted {
    /// The bird has deleted itself.
    Deleted,
    /// The bird may do the same again by itself, so its next hatch needs a pause.
    Crashed(String),
    /// The bird must hatch again from its row.
    Outdated,
}

impl Engine {
    pub(super) fn new(
        loaded: Rc<LoadedInstance>,
        entry: Arc<BirdEntry>,
        handlers: &'static Handlers,
    ) -> Box<Self> {
        Box::new(Self {
            turns: loaded.turns.clone(),
            admission: Admission::new(&loaded.turns, loaded.epoch).into(),
            answers: Answers::new(loaded.turns.clone()),
            uses: stay_awake::use_history(&loaded, &entry.home),
            loaded,
            entry,
            handlers,
            in_flight: Rc::default(),
            first_version: Cell::new(0),
            was_taken: Cell::new(false),
            orderly_restart: OrderlyRestart::default(),
            own_work: RefCell::new(None),
        })
    }

    /// Runs one poll of the bird's `hatch`, which must not unwind.
    pub(crate) fn poll_hatch<R>(&self, task: &Waker, poll: impl FnOnce() -> R) -> R {
        self.turns.poll_hatch(task, poll)
    }

    /// Call this once the bird has hatched, before its actor is polled.
    pub(crate) fn start(&self, flock: &Arc<Flock>, actor_bytes: usize) {
        let Self { turns, loaded, entry, handlers, .. } = self;
        let jobs = JobRunner::new(loaded, entry, handlers, flock);
        turns.on_hatched(&self.entry);
        dispatcher::start(turns, &entry.home, loaded.generation);
        let reminders = ReminderRunner::new(handlers, entry, turns);
        let footprint = Footprint::new(&entry.home.memory, actor_bytes + loaded.args.len());
        self.own_work.replace(Some(OwnWork {
            reminders,
            jobs,
            flags: OwnFlags::default(),
            footprint,
        }));
    }

    /// Runs one poll of the actor, and hands what it has changed to the committer. After an error, drop
    /// the actor and call [`Self::end`].
    #[inline]
    pub(crate) fn poll(&self, poll_actor: impl FnOnce() -> Polled) -> Result<Polled, Halted> {
        let turns = &self.turns;
        let polled =
            turns.poll_actor(|| if turns.is_halted() { Polled::Runs } else { poll_actor() });
        if matches!(polled, Polled::Runs) && turns.machine().is_quiet() {
            turns.end(End::Keep);
            turns.publish();
            return Ok(Polled::Runs);
        }
        self.end_poll(polled)
    }

    #[inline(never)]
    fn end_poll(&self, polled: Polled) -> Result<Polled, Halted> {
        let turns = &self.turns;
        match polled {
            Polled::Runs => {
                turns.end(End::Keep);
                turns.parts().reminders.on_yield(turns.gate());
                turns.publish();
            }
            Polled::Stopped { has_panicked } => turns.on_stopped(has_panicked),
            Polled::Crashed(_) => self.end(),
        }
        self.answers.waiters.release(turns);
        if turns.is_halted() && self.in_flight.calls() > turns.parts().reminders.is_firing().into()
        {
            // The turn may be a later one of a call in progress, which fails now.
            turns.note_failed_call();
        }
        let halt = turns.machine().why_halted();
        match halt.filter(|_| !matches!(polled, Polled::Crashed(_))) {
            None => Ok(polled),
            Some(Halt::Deleted) => Err(Halted::Deleted),
            Some(Halt::NotEncodable { why, is_reported: false }) => Err(Halted::Crashed(why)),
            Some(
                Halt::NotEncodable { .. } | Halt::Superseded | Halt::StopUndone | Halt::Restarted,
            ) => Err(Halted::Outdated),
        }
    }

    /// Fires a reminder, lets the pump handle messages, and takes the steps of the bird's jobs. Does none
    /// of this while the bird must wait for its store.
    #[inline]
    pub(crate) fn drive(
        &self,
        actor: &mut dyn AnyActor,
        task: &mut Context<'_>,
        handle_messages: impl FnOnce(&mut dyn AnyActor, &mut Context<'_>),
    ) -> DriveOutcome {
        let Self { turns, entry, in_flight, admission, .. } = self;
        let mut driven = DriveOutcome::default();
        let Some(work) = &mut *self.own_work.borrow_mut() else { return driven };
        turns.on_running(|| !actor.is_waiting());
        // Timers and actor futures may have run since the last message.
        turns.end(End::Keep);
        let mut is_open = !turns.is_halted() && admission.borrow_mut().is_open(turns, entry, task);
        if is_open && work.reminders.is_due(turns, task) {
            is_open = self.fire(&work.reminders, actor, task, &mut driven);
        }
        if is_open {
            self.first_version.set(turns.version());
            if self.was_taken.take() {
                // The next transaction would take the bird at once, and so starve all other work.
                task.waker().wake_by_ref();
            } else {
                handle_messages(actor, task);
            }
            admission.borrow().end_poll(turns, entry);
            let has_lease = || admission.borrow().admits_reminder(turns, entry.home.now());
            if self.was_taken.get() {
                work.jobs.iter_mut().for_each(|jobs| jobs.hold_back(task));
            } else if let Some(jobs) = &mut work.jobs
                && !jobs.poll(actor, in_flight, has_lease, task)
            {
                admission.borrow_mut().ask_for_row(turns, entry, task);
            }
            // A handler may have set a reminder, which needs a timer.
            if turns.version() != self.first_version.get() && work.reminders.is_due(turns, task) {
                task.waker().wake_by_ref();
            }
        } else if let Some(jobs) = &mut work.jobs {
            jobs.hold_back(task);
        }
        if !self.answers.waiters.is_empty() {
            self.answers.waiters.run_again(turns, actor);
        }
        work.flags.update(turns);
        DriveOutcome {
            has_held_messages_back: !is_open,
            // A bird whose jobs queue for a slot must be able to sleep. While many awake birds wait for slots, the
            // nest wakes no others. So the backlog of one concurrency key would starve the sleeping birds of other
            // keys.
            stays_awake: self.uses().is_some_and(|uses| uses.stays_awake)
                && !work.jobs.as_ref().is_some_and(|jobs| jobs.is_in_line()),
            new_size: work.footprint.update(turns),
            ..driven
        }
    }

    /// Fires the reminder that is due, and returns whether the bird may handle messages afterwards.
    ///
    /// If the reminder must wait for the store, so must the messages. Otherwise they could replace it again and
    /// again, and it would never fire.
    fn fire(
        &self,
        reminders: &ReminderRunner,
        actor: &mut dyn AnyActor,
        task: &Context<'_>,
        driven: &mut DriveOutcome,
    ) -> bool {
        let Self { turns, entry, in_flight, admission, .. } = self;
        if actor.is_waiting() || entry.phase() != BirdPhase::Running {
            return true;
        }
        if self.orderly_restart.delays_reminder(entry) {
            task.waker().wake_by_ref();
            return true;
        }
        if !admission.borrow().admits_reminder(turns, entry.home.now()) {
            admission.borrow_mut().begin(RequiredRead::Row, turns, entry, task);
            return false;
        }
        driven.has_fired = true;
        self.orderly_restart.has_worked.set(true);
        self.uses().inspect(|uses| uses.note(entry.home.now()));
        reminders.fire(turns, actor, &entry.home, in_flight, task.waker()).is_ready()
    }

    /// Whether the bird must take no further message in this poll. Its task is woken when it may.
    #[inline]
    pub(crate) fn must_yield(&self, task: &mut Context<'_>) -> bool {
        let turns = &self.turns;
        if turns.is_halted() {
            return true;
        }
        if turns.machine().must_yield() {
            task.waker().wake_by_ref();
            return true;
        }
        let versions = turns.version() - self.first_version.get();
        let has_encoded_enough =
            versions > 0 && versions * turns.parts().state.length() as u64 >= STATE_BYTES_PER_POLL;
        if has_encoded_enough {
            // A bird that wakes itself would run again before the committer.
            let _ = pin!(tokio::task::yield_now()).poll(task);
        }
        has_encoded_enough
    }

    /// Returns the message if the bird may handle it now. Otherwise it goes back to the mailbox, until the
    /// bird has read from the store what the message needs. `now` is a time after it left the mailbox.
    #[inline]
    pub(crate) fn admit(
        &self,
        envelope: Envelope,
        now: Time,
        task: &Context<'_>,
    ) -> Option<Envelope> {
        self.admission.borrow_mut().admit(envelope, &self.turns, &self.entry, now, task)
    }

    /// Runs the handler of an admitted message, unless that is a repeat or one of Flock's own.
    #[inline]
    pub(crate) fn run(&self, envelope: Envelope, actor: &mut dyn AnyActor) {
        let Self {
            turns,
            loaded,
            entry,
            handlers,
            in_flight,
            answers,
            was_taken,
            orderly_restart,
            ..
        } = self;
        answers.begin_call();
        match envelope {
            Envelope::Encoded(call) => {
                if call.info.message == WAKE
                    && let Some(attempts) = &loaded.attempts
                {
                    attempts.woken_at.set(Some(Instant::now()));
                }
                Dispatch {
                    turns,
                    loaded,
                    entry,
                    handlers,
                    in_flight,
                    answers,
                    was_taken,
                    orderly_restart,
                }
                .run(call, actor)
            }
            typed => actor.handle(typed),
        }
        orderly_restart.has_worked.set(true);
    }

    /// Whether the instance must end as for a move, and the bird then hatch again on this nest.
    #[inline]
    pub(crate) fn restarts_in_order(&self) -> bool {
        self.orderly_restart.is_due() && !self.turns.is_halted()
    }

    /// Whether an instance that is ending must leave this message to the next one.
    pub(crate) fn needs_new_instance(envelope: &Envelope) -> bool {
        orderly_restart::needs_new_instance(envelope)
    }

    /// Ends the turn of a hand-written handler. Its answer leaves when the turn is committed.
    #[inline]
    pub(crate) fn answer<R: Answer>(
        &self,
        to: AnswerTo<R>,
        outcome: Result<R, CallError>,
        is_stopping: bool,
    ) {
        self.answers.finish(to, outcome, is_stopping);
    }

    /// Like [`Self::answer`], for a method. An `error` undoes its turn.
    #[inline]
    pub(crate) fn answer_method<R: Answer>(
        &self,
        to: AnswerTo<R>,
        answer: R,
        error: Option<String>,
        is_stopping: bool,
    ) {
        self.answers.finish_method(to, answer, error, is_stopping);
    }

    /// Ends the first turn of a handler whose answer comes later.
    pub(crate) fn answer_later<R: Answer>(&self, later: DeferredAnswer<R>) {
        self.answers.finish_later(&self.in_flight, later);
    }

    /// Returns what notices that the future of a handler was woken by a turn that is undone.
    pub(crate) fn watch_for_undoing(&self) -> UndoWatcher {
        UndoWatcher::new(&self.turns)
    }

    /// What a message waits for, if a turn of a durable bird is running.
    #[inline]
    pub(crate) fn deferral(kind: MessageKind) -> Option<Deferral> {
        Turns::current()?.deferral(kind)
    }

    /// What the casts of the hooks of a deleted bird wait for. [`Self::end`] must follow.
    pub(crate) fn deferral_of_deleted(&self) -> Option<Deferral> {
        self.turns.deferral(MessageKind::Cast)
    }

    /// Begins a turn for a method that actix's mailbox calls. Returns `false` if no durable bird runs.
    pub(crate) fn begin_own_turn() -> bool {
        Turns::current().inspect(|turns| _ = turns.end(End::Keep)).is_some()
    }

    /// Ends the turn from [`Self::begin_own_turn`]. Returns why it was undone, if it was.
    pub(crate) fn end_own_turn(error: Option<String>, has_stopped: bool) -> Option<String> {
        methods::end_from_mailbox(&*Turns::current()?, error, has_stopped)
    }

    /// Keeps the actor's coming stop from ending the bird. It moves, sleeps or is stopped from outside.
    pub(crate) fn end_only_the_instance(&self) {
        self.turns.outlive_instance();
        // Work that may kill the process is marked as failed before it runs (see `deaths`). This instance ends in
        // order, so it removes its marks. Otherwise the next instance would conclude that the process had died.
        if self.turns.parts().reminders.has_pending_crash_marker() {
            self.turns.change(|parts, _| parts.reminders.withdraw_crash_marker());
        }
        if let Some(OwnWork { jobs: Some(jobs), .. }) = &mut *self.own_work.borrow_mut() {
            jobs.withdraw_crash_markers();
        }
    }

    /// Discards the open turn, because the actor is gone. No turn follows.
    pub(crate) fn end(&self) {
        self.answers.waiters.close(&self.turns);
        self.turns.end(End::Close { stops_bird: false });
    }

    /// A script that shows the last state of a deleted bird to the callers of `until_some`, if there are any. It
    /// never ends, so the actor runs nothing else until it is stopped.
    pub(crate) fn last_run_for_waiters(&self) -> Option<Script> {
        let waiters = Some(self.answers.waiters.clone()).filter(|waiters| !waiters.is_empty())?;
        let turns = self.turns.clone();
        Some(Script::act(move |actor| {
            waiters.run_again(&turns, actor);
            Script::after(std::future::pending())
        }))
    }

    /// Whether this instance creates a bird for a start request, and a future still keeps its first turn
    /// open.
    pub(crate) fn is_creating(&self) -> bool {
        self.loaded.creates_bird && self.turns.machine().is_guarded()
    }

    /// Resolves when a start request may be answered, because the store has the bird.
    pub(crate) fn created(&self) -> Option<impl Future<Output = Result<(), CallError>> + use<>> {
        self.loaded.creates_bird.then(|| self.turns.gate().committed(self.turns.version()))
    }

    /// The id of the user's message, also if a key or an outbox has wrapped it.
    #[inline]
    pub(crate) fn message_in(envelope: &Envelope) -> MessageId {
        Wrapped::of(envelope).map_or_else(|| envelope.info().message, |wrapped| wrapped.message)
    }

    /// What the user's code will read of this call. `None` for Flock's own messages.
    pub(crate) fn payload_in(call: &EncodedCall) -> Option<(PayloadKind, &[u8])> {
        dispatch::payload_in(call)
    }

    /// Whether these handlers have the method that this JSON names, and can read its arguments.
    pub(crate) fn read_json(payload: &[u8], handlers: &Handlers) -> Result<(), String> {
        json::read(payload, handlers).map(drop).map_err(|error| error.text().to_owned())
    }

    /// Like [`Self::message_in`], but for a row of the inbox, the id of the method that it names.
    #[inline]
    pub(crate) fn method_in(&self, envelope: &Envelope) -> MessageId {
        let of_wrapped = |wrapped| json::message_in(&wrapped, self.handlers);
        Wrapped::of(envelope).map_or_else(|| envelope.info().message, of_wrapped)
    }

    /// Set on a nest whose birds stay awake.
    #[inline]
    pub(crate) const fn uses(&self) -> Option<&Arc<UseHistory>> {
        self.uses.as_ref()
    }

    pub(crate) fn handle(&self) -> EngineHandle {
        EngineHandle(self.turns.gate().clone())
    }

    pub(crate) const fn in_flight(&self) -> &Rc<InFlight> {
        &self.in_flight
    }

    pub(crate) fn runs_outbox_message(&self) -> bool {
        self.answers.is_for_outbox()
    }

    /// Whether something still has to be committed, delivered or run.
    pub(crate) fn has_work(&self) -> bool {
        let is_paused = self.turns.gate().storage().is_work_paused();
        !self.turns.is_committed() || (self.turns.machine().has_work() && !is_paused)
    }

    /// Whether the bird was woken because a slot for one of its jobs is free, and it hasn't got that slot yet. If it
    /// fell asleep now, the slot would lie unused until the nest's next search for sleeping birds wakes it again.
    pub(crate) fn awaits_slot(&self) -> bool {
        let woken_at = self.loaded.attempts.as_ref().and_then(|attempts| attempts.woken_at.get());
        let waits = |work: &OwnWork| work.jobs.as_ref().is_some_and(|jobs| jobs.awaits_slot());
        woken_at.is_some_and(|at| at.elapsed() < WOKEN_AGAIN_WITHIN)
            && self.own_work.borrow().as_ref().is_some_and(waits)
    }

    pub(crate) fn was_reminded(&self) -> bool {
        self.turns.parts().reminders.interrupted().is_some()
    }

    /// Whether a turn has left a state that can't be stored.
    pub(crate) fn has_unstorable_state(&self) -> bool {
        matches!(self.turns.machine().why_halted(), Some(Halt::NotEncodable { .. }))
    }
}
