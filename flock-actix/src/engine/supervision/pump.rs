//! Passes messages from the mailbox to the bird.
//!
//! This is an actor future that calls the handlers directly. It bypasses actix's own mailbox,
//! because a crash destroys that. The bird's mailbox survives a crash, and the next instance reads
//! it.

use std::sync::Arc;
use std::task::Context;

use flock_proto::MessageId;

use crate::base::error::CallError;
use crate::base::runtime::time_slice::{Backlog, Verdict};
use crate::base::spans;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::inbox::Pick;
use crate::engine::bird::any_actor::AnyActor;
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::shared::Shared;
use crate::engine::durability::Engine;
use crate::engine::in_flight::Admits;
use crate::engine::supervision::checkpointer::Checkpointer;
use crate::engine::supervision::heal_wait::HealWait;
use crate::engine::supervision::idle_timer::IdleTimer;
use crate::engine::supervision::other_builds;
use crate::engine::supervision::rivals::merge_states;
use crate::engine::supervision::snapshot_size::SnapshotSize;

/// How many messages the bird handles before it yields to its other futures and to other tasks. It yields earlier if
/// its [time slice](crate::base::runtime::time_slice) is used up.
const MESSAGES_PER_POLL: usize = 64;

pub(super) struct Pump {
    pub(super) entry: Arc<BirdEntry>,
    pub(super) handlers: &'static Handlers,
    checkpointer: Option<Box<Checkpointer>>,
    heal_wait: Option<Box<HealWait>>,
    snapshot_size: Option<Box<SnapshotSize>>,
    idle: Option<Box<IdleTimer>>,
    /// Whether the bird hatches again after its process was frozen.
    rehatches: bool,
    /// Whether the next message needs a deadline check, because it may have spent time in the
    /// mailbox.
    may_have_waited: bool,
}

impl Pump {
    pub(super) fn new(
        entry: Arc<BirdEntry>,
        handlers: &'static Handlers,
        checkpointer: Option<Box<Checkpointer>>,
        heal_wait: Option<Box<HealWait>>,
        snapshot_size: Option<Box<SnapshotSize>>,
    ) -> Self {
        let species = entry.home.species(handlers.id);
        let idle = species.and_then(|species| species.rules.idle_after).map(IdleTimer::new);
        let rehatches = species.is_some_and(|species| species.rehatches);
        // The mailbox may contain messages from the time before this instance started.
        Self {
            entry,
            handlers,
            idle,
            checkpointer,
            heal_wait,
            snapshot_size,
            rehatches,
            may_have_waited: true,
        }
    }

    pub(super) fn poll(
        &mut self,
        actor: &mut dyn AnyActor,
        shared: &Shared,
        task: &mut Context<'_>,
    ) {
        match &shared.engine {
            Some(engine) => self.drive(engine, actor, shared, task),
            None => {
                if let Some(in_flight) = shared.lazy.get()
                    && !actor.is_waiting()
                {
                    if let Some(checkpointer) = &mut self.checkpointer {
                        checkpointer.note_first_state(actor, &self.entry.home, in_flight);
                    }
                    merge_states(actor, &self.entry, in_flight);
                }
                if self.heal_wait.as_mut().is_some_and(|wait| wait.holds(&self.entry, task)) {
                    self.may_have_waited = true;
                } else {
                    self.handle_messages(None, actor, shared, task);
                }
                if let Some(size) = &mut self.snapshot_size {
                    size.poll(actor, task);
                }
            }
        }
        if let Some(idle) = &mut self.idle
            && idle.poll(actor, &self.entry, shared, task)
        {
            self.may_have_waited = true;
        }
        if let Some(checkpointer) = &mut self.checkpointer {
            // Poll the checkpointer even if a handler has just called `ctx.wait`. That handler may
            // have requested a checkpoint, and actix won't poll this future again until the wait
            // ends.
            checkpointer.poll(actor, &self.entry, shared.in_flight(), task);
        }
    }

    /// Call this when a supervised actor has stopped itself. The pump isn't polled until it runs again.
    pub(super) fn on_pause(&mut self, shared: &Shared, task: &mut Context<'_>) {
        self.may_have_waited = true;
        if let Some(idle) = &mut self.idle {
            idle.on_pause(&self.entry, shared, task);
        }
    }

    /// Lets the engine of a durable bird decide when messages are handled.
    fn drive(
        &mut self,
        engine: &Engine,
        actor: &mut dyn AnyActor,
        shared: &Shared,
        task: &mut Context<'_>,
    ) {
        let driven = engine.drive(actor, task, |actor, task| {
            self.handle_messages(Some(engine), actor, shared, task);
        });
        self.may_have_waited |= driven.has_held_messages_back;
        let Some(idle) = &mut self.idle else { return };
        idle.stays_awake = driven.stays_awake;
        if driven.has_fired {
            idle.touch();
        }
        if let Some(bytes) = driven.new_size {
            idle.may_sleep_early(&self.entry.home.memory, bytes, engine.uses(), task.waker());
        }
    }

    /// Inlined, so that birds without an engine don't pay for the checks.
    #[inline(always)]
    fn handle_messages(
        &mut self,
        engine: Option<&Engine>,
        actor: &mut dyn AnyActor,
        shared: &Shared,
        task: &mut Context<'_>,
    ) {
        // Skip the deadline check where possible, because reading the clock costs as much as
        // everything else in this function. A typed message that arrives while the bird is idle needs no check,
        // because the table of pending calls cancels it.
        let mut may_have_waited = std::mem::replace(&mut self.may_have_waited, true);
        let mut now = None;
        let mut max_open_calls = None;
        for _ in 0..MESSAGES_PER_POLL {
            // The context polls this future again when the actor no longer waits, so no waker is needed.
            if actor.is_waiting() || engine.is_some_and(|engine| engine.must_yield(task)) {
                return;
            }
            let backlog =
                || Backlog { messages: self.entry.waiting_messages(), is_load: engine.is_some() };
            match shared.time_slice.check(task, backlog) {
                Verdict::GoOn => {}
                Verdict::GoOnLater => now = None,
                Verdict::Wait => return,
            }
            let (envelope, more) = self.entry.pop(task.waker());
            let envelope = envelope.or_else(|| more.then(|| self.pop_while_ending(shared))?);
            let Some(mut envelope) = envelope else {
                // No message was returned. If `more` is set nevertheless, the mailbox has messages
                // but the bird's phase isn't `Running`. These messages may wait a long time, so the
                // next poll must check their deadlines.
                self.may_have_waited = more;
                return;
            };
            if let Envelope::Encoded(call) = &envelope
                && self.entry.home.builds.differ()
            {
                if let Some(error) = other_builds::refusal(&self.entry, self.handlers, call) {
                    self.entry.fail_all([envelope], &error);
                    continue;
                }
                if !other_builds::may_take(&self.entry, call) {
                    return self.put_back(envelope);
                }
                // An overdue message wasn't examined, so it must not run.
                (may_have_waited, now) = (true, None);
            }
            if let Some(engine) = engine {
                // The process may have been paused since the last message, so each needs the time.
                let now = *now.insert(self.entry.home.now());
                let Some(admitted) = engine.admit(envelope, now, task) else { return };
                envelope = admitted;
                engine.uses().inspect(|uses| uses.note(now));
            } else if self.rehatches && shared.in_flight().was_frozen(&self.entry) {
                return self.leave_to_next_instance(envelope, task);
            }
            // Other birds may have run since an encoded message was sent, or since its frame was read.
            may_have_waited |= more || matches!(envelope, Envelope::Encoded(_));
            shared.time_slice.on_message(more);
            if more && max_open_calls.is_none() && shared.time_slice.is_timed() {
                // Each batch makes actix poll all futures of the actor, so a batch grows with their number.
                let open = shared.open_calls();
                max_open_calls = Some(open + open.max(shared.time_slice.futures_per_batch()));
            }
            if let Some(idle) = &mut self.idle {
                idle.touch();
            }
            if let Some(size) = &mut self.snapshot_size {
                size.on_message();
                if let Some(wait) = &mut self.heal_wait {
                    wait.on_message(&self.entry, shared, &envelope);
                }
            }
            if may_have_waited
                && envelope.is_over(*now.get_or_insert_with(|| self.entry.home.now()))
            {
                self.entry.fail_all([envelope], &CallError::TimedOut);
            } else {
                if self.checkpointer.is_some() && !envelope.is_cancelled() {
                    shared.in_flight().touched.set(true);
                }
                self.run(envelope, engine, actor);
            }
            if !more {
                // The next message needs a deadline check if it is already queued, or if a pending
                // `AtomicResponse` may delay it.
                self.may_have_waited = actor.is_waiting() || !self.entry.awaits_message();
                return;
            }
            if max_open_calls.is_some_and(|max| shared.open_calls() >= max) {
                shared.time_slice.on_full_batch();
                break;
            }
        }
        task.waker().wake_by_ref();
    }

    #[inline(always)]
    fn run(&self, envelope: Envelope, engine: Option<&Engine>, actor: &mut dyn AnyActor) {
        let message = || match engine {
            Some(engine) => engine.method_in(&envelope),
            None => envelope.info().message,
        };
        self.handlers.count(&self.entry.home, message);
        let _span = spans::are_on().then(|| self.span(&envelope, message()).entered());
        if matches!(&envelope, Envelope::Typed(typed) if typed.info().species != self.handlers.id) {
            return self.refuse_other_species(envelope);
        }
        match engine {
            Some(engine) => engine.run(envelope, actor),
            None => actor.handle(envelope),
        }
    }

    /// A typed message would fail by itself, but can't count a lost cast.
    #[cold]
    fn refuse_other_species(&self, envelope: Envelope) {
        let actual = Some(self.handlers.species.into());
        self.entry.fail_all([envelope], &CallError::WrongSpecies { actual });
    }

    #[cold]
    fn span(&self, envelope: &Envelope, message: MessageId) -> tracing::Span {
        let Self { entry, handlers, .. } = self;
        let message = handlers.with_id(message).map_or("unknown", |handler| handler.name);
        spans::handler(envelope.parent(), &entry.home.name, &entry.name, handlers.shown_as, message)
    }

    /// The next message for an instance that is ending, but still takes some messages.
    #[cold]
    fn pop_while_ending(&self, shared: &Shared) -> Option<Envelope> {
        let in_flight =
            shared.lazy.get().filter(|in_flight| in_flight.admits.get() != Admits::Nothing)?;
        self.entry.pop_admitted(|envelope, is_firing| {
            let info = CallInfo { message: Engine::message_in(envelope), ..*envelope.info() };
            if Engine::needs_new_instance(envelope) {
                Pick::Skip
            } else {
                in_flight.pick(&info, is_firing)
            }
        })
    }

    /// Puts a message back because the process was frozen in the middle of this poll. The bird's task
    /// notices the freeze at the next one.
    #[cold]
    fn leave_to_next_instance(&self, envelope: Envelope, task: &Context<'_>) {
        self.put_back(envelope);
        if self.entry.phase() == BirdPhase::Running {
            task.waker().wake_by_ref();
        }
    }

    #[cold]
    fn put_back(&self, envelope: Envelope) {
        self.entry.fail_all(self.entry.put_back(envelope), &CallError::Leaving);
    }
}
