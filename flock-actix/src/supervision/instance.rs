//! One instance of a bird: its actor, and the pump that passes messages from the bird's inbox to
//! the actor.
//!
//! After a panic, this module calls `terminate()` on the actor's context before dropping it.
//! Otherwise actix would run `stopping()` and `stopped()` on the broken actor, and a second panic
//! there would abort the process.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use actix::dev::ContextFut;
use actix::fut::ActorFuture;
use actix::{ActorContext, ActorState, AsyncContext, Context};
use bytes::Bytes;
use flock_proto::{Event, Time};
use tokio::time::Instant;

use crate::bird::{Bird, message_handler};
use crate::delivery::DataPlane;
use crate::delivery::bird_entry::{Entry, Phase};
use crate::delivery::effects::InstanceEnd;
use crate::delivery::envelope::Envelope;
use crate::delivery::unanswered_calls::{InFlight, LazyInFlight};
use crate::durable::turns::{Halt, Turns};
use crate::error::CallError;
use crate::runtime::panics::caught;
use crate::spans;
use crate::supervision::admission::Admission;
use crate::supervision::alarm::{self, Alarm};
use crate::supervision::checkpointer::Checkpointer;
use crate::supervision::idle_timer::{IdleTimer, end_idle};
use crate::supervision::stored_bird::Loaded;
use crate::supervision::watchdog::RunningBird;

/// How many messages the bird handles per poll before yielding to its other futures and to other
/// tasks.
const MESSAGES_PER_POLL: usize = 64;

/// How an instance ended: `Ok` if the actor stopped itself.
type Ended = Result<(), Fault>;

/// Why an instance ended although its actor didn't stop.
pub(super) enum Fault {
    /// Holds the message of the panic.
    Panic(String),
    /// The instance of a durable bird no longer matches its row.
    Outdated,
}

impl From<Fault> for InstanceEnd {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Panic(message) => Self::Crashed(message),
            Fault::Outdated => Self::Outdated,
        }
    }
}

pub(super) struct Instance<B: Bird> {
    /// The actor in its context, ready to be polled. `None` once the instance has ended.
    context: Option<ContextFut<B, Context<B>>>,
    /// The calls that the actor is handling. Shared with the [`Pump`], which passes messages to the
    /// actor.
    in_flight: Rc<LazyInFlight>,
}

impl<B: Bird> Instance<B> {
    pub(super) fn new(
        bird: B,
        entry: Arc<Entry>,
        checkpointer: Option<Checkpointer>,
        loaded: Option<&Loaded>,
    ) -> Self {
        let (mut ctx, in_flight) = (Context::new(), Rc::<LazyInFlight>::default());
        let durable = loaded.map(|Loaded { turns, epoch, has_row, .. }| {
            turns.end_hatching(*has_row);
            in_flight.get_or_init(|| InFlight::durable(turns.clone()));
            let (admission, alarm) = (Admission::new(*epoch), Alarm::default());
            Box::new(Durable { turns: turns.clone(), admission, alarm })
        });
        let checkpointer = checkpointer.map(Box::new);
        let species = entry.home.species(const { flock_proto::SpeciesId::of(B::SPECIES) });
        let idle = species.and_then(|it| it.idle_after).map(IdleTimer::new);
        // The inbox may contain messages from the time before this instance started.
        let pump = Pump {
            entry,
            in_flight: in_flight.clone(),
            idle,
            checkpointer,
            durable,
            may_have_waited: true,
        };
        ctx.spawn(pump);
        Self { context: Some(ctx.into_future(bird)), in_flight }
    }

    /// Makes the bird merge these states before it handles its next message. The caller must poll
    /// the instance afterwards.
    pub(super) fn merge(&self, states: Vec<Bytes>) {
        if B::MIGRATION.is_some() && !states.is_empty() {
            self.in_flight.get_or_init(Rc::default).merges.borrow_mut().extend(states);
        }
    }

    /// Polls the actor. Ready when the bird has stopped itself, or can't go on.
    #[inline]
    pub(super) fn poll(&mut self, running: RunningBird, cx: &mut TaskContext<'_>) -> Poll<Ended> {
        match self.turns() {
            Some(turns) if B::DURABLE => self.poll_durable(&turns, running, cx),
            _ => self.poll_actor(running, cx),
        }
    }

    #[inline]
    fn turns(&self) -> Option<Rc<Turns>> {
        if B::DURABLE { self.in_flight.get()?.turns.clone() } else { None }
    }

    /// Polls the actor of a durable bird, and hands what it has changed to its gate.
    #[inline]
    fn poll_durable(
        &mut self,
        turns: &Turns,
        running: RunningBird,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Ended> {
        turns.begin_poll();
        let polled = if turns.is_halted() { Poll::Pending } else { self.poll_actor(running, cx) };
        match &polled {
            Poll::Pending => running.run(|| turns.end_poll()),
            Poll::Ready(Ok(())) => running.run(|| turns.end_stopped()),
            Poll::Ready(Err(_)) => turns.close(),
        }
        match turns.halt() {
            Some(halt) if !matches!(polled, Poll::Ready(Err(_))) => {
                Poll::Ready(self.halt(halt, running, cx))
            }
            _ => polled,
        }
    }

    /// Ends the instance of a durable bird that can't go on.
    #[cold]
    fn halt(&mut self, halt: Halt, running: RunningBird, cx: &mut TaskContext<'_>) -> Ended {
        self.in_flight.get_or_init(Rc::default).ended();
        if let (Halt::Deleted, Some(context)) = (&halt, &mut self.context) {
            // Runs the actor's hooks. It ends even if they refuse or panic.
            context.ctx().stop();
            let _ = self.poll_actor(running, cx);
        }
        running.run(|| self.drop_context());
        self.turns().inspect(|turns| turns.close());
        match halt {
            Halt::Deleted => Ok(()),
            // A caller's message can't ground the bird. The bird's own timer would repeat for ever.
            Halt::NotEncodable { why, is_reported: false } => Err(Fault::Panic(why)),
            Halt::NotEncodable { .. } | Halt::Superseded => Err(Fault::Outdated),
        }
    }

    #[inline]
    fn poll_actor(&mut self, running: RunningBird, cx: &mut TaskContext<'_>) -> Poll<Ended> {
        running.run(|| {
            let Some(context) = &mut self.context else { return Poll::Ready(Ok(())) };
            let mut ended = match caught(|| Pin::new(&mut *context).poll(cx)) {
                Ok(Poll::Pending) => return Poll::Pending,
                Ok(Poll::Ready(())) => Ok(()),
                Err(panic) => Err(Fault::Panic(panic)),
            };
            // The actor has already stopped, so a panic in `stopped()` doesn't count as a crash and
            // must not restart the bird.
            if context.ctx().state() == ActorState::Stopped {
                if B::DURABLE && ended.is_err() {
                    self.in_flight
                        .get()
                        .and_then(|it| it.turns.as_ref())
                        .inspect(|it| it.undo_turn());
                }
                ended = Ok(());
            }
            if ended.is_ok()
                && let Some(in_flight) = self.in_flight.get()
            {
                in_flight.ended();
            }
            self.drop_context();
            Poll::Ready(ended)
        })
    }

    async fn run(&mut self, running: RunningBird) -> Ended {
        poll_fn(|cx| self.poll(running, cx)).await
    }

    /// Polls the instance once. If it has ended, returns how.
    pub(super) async fn poll_once(&mut self, running: RunningBird) -> Option<Ended> {
        poll_fn(|cx| {
            Poll::Ready(match self.poll(running, cx) {
                Poll::Ready(ended) => Some(ended),
                Poll::Pending => None,
            })
        })
        .await
    }

    /// Stops the instance, even if the actor's `stopping()` refuses. Calls in progress get a
    /// limited time to finish, and are then interrupted. If the instance stops itself or panics in
    /// the meantime, returns how it ended.
    ///
    /// Set `continues` if another instance will take over. A snapshot is then taken before the
    /// actor stops, provided that the species supports migration.
    ///
    /// The entry's phase must be `Ending`, so that the bird handles no further message.
    pub(super) async fn wind_down(
        &mut self,
        running: RunningBird,
        plane: &DataPlane,
        continues: bool,
    ) -> (Option<Ended>, Option<Result<Bytes, String>>) {
        let in_flight = self.in_flight.get_or_init(Rc::default).clone();
        let patience = plane.settings.drain_timeout;
        let deadline = Instant::now() + patience;
        let mut ended = tokio::select! {
            biased;
            ended = self.run(running) => Some(ended),
            () = in_flight.idle() => None,
            () = plane.out_of_time(deadline) => None,
        };
        in_flight.cut();
        let mut state = None;
        if continues && B::MIGRATION.is_some() {
            if ended.is_none() {
                ended = self.take_snapshot(running, plane, deadline).await;
            }
            let late = || Err(format!("its snapshot could not be taken within {patience:?}"));
            state = Some(in_flight.taken.take().unwrap_or_else(late));
        }
        if ended.is_none() {
            self.turns().inspect(|turns| turns.outlive_instance());
            if let Some(context) = &mut self.context {
                context.ctx().stop();
            }
            ended = self.poll_once(running).await.filter(Result::is_err);
        }
        running.run(|| self.drop_context());
        (ended, state)
    }

    /// Requests a snapshot of the bird's state, and waits until it is taken. A running
    /// `AtomicResponse` may delay the snapshot. If the instance ends first, returns how it ended.
    async fn take_snapshot(
        &mut self,
        running: RunningBird,
        plane: &DataPlane,
        deadline: Instant,
    ) -> Option<Ended> {
        let in_flight = self.in_flight.get_or_init(Rc::default).clone();
        in_flight.wanted.set(true);
        // Poll once even if the deadline has passed. One poll is usually enough to take the
        // snapshot.
        let ended = self.poll_once(running).await;
        if ended.is_some() || !in_flight.wanted.get() {
            return ended;
        }
        tokio::select! {
            biased;
            ended = self.run(running) => Some(ended),
            () = in_flight.was_taken() => None,
            () = plane.out_of_time(deadline) => None,
        }
    }

    fn drop_context(&mut self) {
        if let Some(mut context) = self.context.take() {
            context.ctx().terminate();
            let _ = caught(|| drop(context));
        }
    }
}

impl<B: Bird> Drop for Instance<B> {
    fn drop(&mut self) {
        self.drop_context();
    }
}

/// Passes messages from the inbox to the bird.
///
/// This is an actor future that calls the handlers directly. It bypasses the actor's mailbox,
/// because a crash destroys the mailbox. The inbox survives a crash, and the next instance reads
/// it.
struct Pump {
    entry: Arc<Entry>,
    in_flight: Rc<LazyInFlight>,
    checkpointer: Option<Box<Checkpointer>>,
    idle: Option<Box<IdleTimer>>,
    durable: Option<Box<Durable>>,
    /// Whether the next message needs a deadline check, because it may have spent time in the
    /// inbox.
    may_have_waited: bool,
}

/// What the pump of a durable bird needs.
struct Durable {
    turns: Rc<Turns>,
    admission: Admission,
    alarm: Alarm,
}

impl<B: Bird> ActorFuture<B> for Pump {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        let this = self.get_mut();
        if !ctx.waiting() {
            this.merge_and_snapshot(bird);
        }
        if B::DURABLE {
            this.handle_durably(bird, ctx, task);
        } else {
            this.handle_messages(bird, ctx, task);
        }
        if let Some(idle) = &mut this.idle
            && !ctx.waiting()
            && idle.poll(&this.entry, &this.in_flight, task)
        {
            this.may_have_waited = true;
            end_idle(bird, ctx, this.entry.clone(), this.in_flight.clone());
        }
        if let Some(checkpointer) = &mut this.checkpointer {
            // Poll the checkpointer even if a handler has just called `ctx.wait`. That handler may
            // have requested a checkpoint, and actix won't poll this future again until the wait
            // ends.
            checkpointer.poll(bird, &this.entry, this.in_flight.get_or_init(Rc::default), task);
        }
        Poll::Pending
    }
}

impl Pump {
    /// Fires a reminder of a durable bird, and handles its messages, unless it must wait for its
    /// store.
    fn handle_durably<B: Bird>(
        &mut self,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) {
        let Some(Durable { turns, admission, alarm }) = self.durable.as_deref_mut() else { return };
        // Timers and actor futures may have run since the last message.
        turns.end_turn();
        if turns.is_halted() || !admission.is_open(turns, &self.entry, task) {
            self.may_have_waited = true;
            return;
        }
        if alarm.is_due(turns, task) && !ctx.waiting() && self.entry.phase() == Phase::Running {
            let (plane, in_flight) = (&self.entry.home, self.in_flight.get_or_init(Rc::default));
            turns.fire(task.waker(), |due| alarm::handle(due, (bird, ctx), plane, in_flight));
            self.idle.iter_mut().for_each(|idle| idle.quiet_ticks = 0);
        }
        let version = turns.version();
        self.handle_messages(bird, ctx, task);
        // A handler may have set a reminder, which needs a timer.
        if let Some(Durable { turns, alarm, .. }) = self.durable.as_deref_mut()
            && turns.version() != version
            && alarm.is_due(turns, task)
        {
            task.waker().wake_by_ref();
        }
    }

    /// Returns the message if a durable bird may handle it now. Otherwise it goes back to the inbox
    /// until the bird has checked its row.
    #[inline]
    fn admit(
        &mut self,
        envelope: Envelope,
        more: bool,
        now: Time,
        task: &TaskContext<'_>,
    ) -> Option<Envelope> {
        let Durable { turns, admission, .. } = self.durable.as_deref_mut()?;
        if admission.admits(turns, now, !more) {
            return Some(envelope);
        }
        self.entry.put_back(envelope).into_iter().for_each(|it| it.fail(CallError::Leaving));
        admission.begin_check(turns, &self.entry, task);
        None
    }

    fn handle_messages<B: Bird>(
        &mut self,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) {
        // Skip the deadline check where possible, because reading the clock costs as much as
        // everything else in this function. A message that arrives while the bird is idle is
        // handled at once, so it needs no check.
        let mut may_have_waited = std::mem::replace(&mut self.may_have_waited, true);
        let mut now = None;
        for _ in 0..MESSAGES_PER_POLL {
            // The bird can't handle messages while an `AtomicResponse` has exclusive access to it,
            // or while the actor is stopping. The context polls this future again afterwards, so no
            // waker is needed.
            if ctx.waiting()
                || (B::DURABLE && self.durable.as_ref().is_some_and(|it| it.turns.is_halted()))
            {
                return;
            }
            let (envelope, more) = self.entry.pop(task.waker());
            let Some(envelope) = envelope else {
                // No message was returned. If `more` is set nevertheless, the inbox has messages
                // but the bird's phase isn't `Running`. These messages may wait a long time, so the
                // next poll must check their deadlines.
                self.may_have_waited = more;
                return;
            };
            let envelope = if B::DURABLE {
                // The process may have been paused since the last message, so each needs the time.
                let now = *now.insert(self.entry.home.now());
                let Some(admitted) = self.admit(envelope, more, now, task) else { return };
                admitted
            } else {
                envelope
            };
            may_have_waited |= more;
            if let Some(idle) = &mut self.idle {
                idle.quiet_ticks = 0;
            }
            if may_have_waited
                && envelope.is_over(*now.get_or_insert_with(|| self.entry.home.now()))
            {
                envelope.fail(CallError::TimedOut);
            } else {
                if self.checkpointer.is_some() && !envelope.is_cancelled() {
                    self.in_flight.get_or_init(Rc::default).touched.set(true);
                }
                if spans::are_on() {
                    self.run_in_span(envelope, bird, ctx);
                } else {
                    message_handler::run(envelope, bird, ctx, &self.in_flight);
                }
            }
            if !more {
                // The next message needs a deadline check if it is already queued, or if a pending
                // `AtomicResponse` may delay it.
                self.may_have_waited = ctx.waiting() || !self.entry.is_asleep();
                return;
            }
        }
        task.waker().wake_by_ref();
    }

    #[cold]
    fn run_in_span<B: Bird>(&self, envelope: Envelope, bird: &mut B, ctx: &mut Context<B>) {
        let handler = B::HANDLERS.iter().find(|it| it.id() == envelope.info().message);
        let message = handler.map_or("unknown", |it| it.name());
        let (nest, name) = (&self.entry.home.name, &self.entry.name);
        let span = spans::handler(envelope.parent(), nest, name, B::SPECIES, message);
        span.in_scope(|| message_handler::run(envelope, bird, ctx, &self.in_flight));
    }

    /// Merges states of other instances into the bird, and takes a snapshot of the bird's state if
    /// one was requested.
    fn merge_and_snapshot<B: Bird>(&self, bird: &mut B) {
        let Some(migration) = &B::MIGRATION else { return };
        let Some(in_flight) = self.in_flight.get() else { return };
        let (plane, name) = (&self.entry.home, &self.entry.name);
        for state in in_flight.merges.take() {
            if let Err(why) = (migration.merge)(plane, bird, state) {
                plane.nest.event(Event::StateLost { bird: name.clone(), why });
            }
        }
        if in_flight.wanted.get() {
            in_flight.take((migration.take)(plane.format(), bird).map(|state| {
                if let Some(why) = state.flaw {
                    tracing::warn!(bird = %name, "the state of this bird may not be restored as it was: {why}");
                }
                state.bytes
            }));
        }
    }
}
