//! One instance of a bird: runs its actor, catches its panics, and ends it.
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
use actix::{ActorContext, ActorFuture, ActorState, AsyncContext, Context};
use bytes::Bytes;

use crate::bird::Bird;
use crate::delivery::bird_entry::BirdEntry;
use crate::delivery::orders::InstanceEnd;
use crate::durable::jobs::runner::JobRunner;
use crate::durable::life::stored_bird::Loaded;
use crate::durable::outbox::dispatcher;
use crate::durable::turns::Turns;
use crate::durable::turns::machine::{End, Halt};
use crate::in_flight::{InFlight, LazyInFlight};
use crate::runtime::activity;
use crate::runtime::panics::{caught, explained};
use crate::supervision::checkpointer::Checkpointer;
use crate::supervision::pump::Pump;
use crate::supervision::watchdog::RunningBird;

/// How an instance ended: `Ok` if the actor stopped itself.
pub(super) type Ended = Result<(), Fault>;

/// Why an instance ended although its actor didn't stop.
pub(super) enum Fault {
    /// Holds the message of the panic.
    Panic(String),
    /// The instance of a durable bird no longer matches its row.
    Outdated,
}

impl Fault {
    #[cold]
    fn of_panic<B: Bird>(panic: String) -> Self {
        let message = activity::message();
        let handler = B::HANDLERS.iter().find(|handler| Some(handler.id()) == message);
        Self::Panic(explained(panic, handler.map(|handler| handler.name())))
    }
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
        entry: Arc<BirdEntry>,
        checkpointer: Option<Checkpointer>,
        loaded: Option<&Loaded>,
        jobs: Option<Box<JobRunner>>,
    ) -> Self {
        let (mut ctx, in_flight) = (Context::new(), Rc::<LazyInFlight>::default());
        if let Some(Loaded { turns, era, .. }) = loaded {
            turns.on_hatched();
            dispatcher::start(turns, entry.home.clone(), *era);
            in_flight.get_or_init(|| InFlight::durable(turns.clone()));
        }
        ctx.spawn(Pump::new::<B>(entry, in_flight.clone(), checkpointer, loaded, jobs));
        Self { context: Some(ctx.into_future(bird)), in_flight }
    }

    /// Makes the bird merge these states before it handles its next message. The caller must poll
    /// the instance afterwards.
    pub(super) fn merge(&self, states: Vec<Bytes>) {
        if B::MIGRATION.is_some() && !states.is_empty() {
            self.in_flight.get_or_init(Rc::default).merges.borrow_mut().extend(states);
        }
    }

    /// Whether the end of this instance has interrupted the handler of a reminder.
    pub(super) fn was_reminded(&self) -> bool {
        self.in_flight.get().is_some_and(|it| it.reminders.any())
            || self.turns().is_some_and(|turns| turns.parts().reminders.interrupted().is_some())
    }

    /// Whether a turn has left a state that can't be stored.
    pub(super) fn has_overflowed(&self) -> bool {
        matches!(
            self.turns().and_then(|turns| turns.machine().why_halted()),
            Some(Halt::NotEncodable { .. })
        )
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
        turns: &Rc<Turns>,
        running: RunningBird,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Ended> {
        let polled = turns.poll_actor(|| {
            if turns.is_halted() { Poll::Pending } else { self.poll_actor(running, cx) }
        });
        if polled.is_pending() && turns.machine().is_quiet() {
            turns.end(End::Keep);
            turns.publish();
            return Poll::Pending;
        }
        self.end_poll(turns, polled, running, cx)
    }

    #[inline(never)]
    fn end_poll(
        &mut self,
        turns: &Turns,
        polled: Poll<Ended>,
        running: RunningBird,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Ended> {
        match &polled {
            Poll::Pending => running.run(|| {
                turns.end(End::Keep);
                turns.parts().reminders.on_yield(turns.gate());
                turns.publish();
            }),
            Poll::Ready(Ok(())) => running.run(|| turns.on_stopped(false)),
            Poll::Ready(Err(_)) => _ = turns.end(End::Close { stops_bird: false }),
        }
        if turns.is_halted()
            && self
                .in_flight
                .get()
                .is_some_and(|it| it.calls() > turns.parts().reminders.is_firing().into())
        {
            // The turn may be a later one of a call in progress, which fails now.
            turns.blame_call();
        }
        let halt = turns.machine().why_halted();
        match halt {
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
        self.turns().inspect(|turns| _ = turns.end(End::Close { stops_bird: false }));
        match halt {
            Halt::Deleted => Ok(()),
            // The bird's own timer may do the same again, so the next hatch needs a pause.
            Halt::NotEncodable { why, is_reported: false } => Err(Fault::Panic(why)),
            Halt::NotEncodable { .. } | Halt::Superseded | Halt::StopUndone => Err(Fault::Outdated),
        }
    }

    #[inline]
    fn poll_actor(&mut self, running: RunningBird, cx: &mut TaskContext<'_>) -> Poll<Ended> {
        running.run(|| {
            let Some(context) = &mut self.context else { return Poll::Ready(Ok(())) };
            let mut ended = match caught(|| Pin::new(&mut *context).poll(cx)) {
                Ok(Poll::Pending) => return Poll::Pending,
                Ok(Poll::Ready(())) => Ok(()),
                Err(panic) => Err(Fault::of_panic::<B>(panic)),
            };
            // The actor has already stopped, so a panic in `stopped()` doesn't count as a crash and
            // must not restart the bird.
            if context.ctx().state() == ActorState::Stopped {
                if B::DURABLE && ended.is_err() {
                    self.in_flight
                        .get()
                        .and_then(|it| it.turns.as_ref())
                        .inspect(|it| it.on_stopped(true));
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

    /// Polls the instance until it ends.
    pub(super) async fn run(&mut self, entry: &BirdEntry) -> Ended {
        poll_fn(|cx| self.poll(RunningBird::of::<B>(entry), cx)).await
    }

    pub(super) fn in_flight(&self) -> &Rc<InFlight> {
        self.in_flight.get_or_init(Rc::default)
    }

    /// Makes the actor run this future and nothing else, as soon as no `AtomicResponse` is pending. The
    /// caller must poll the instance afterwards.
    pub(super) fn run_alone(&mut self, future: impl ActorFuture<B, Output = ()> + 'static) {
        if let Some(context) = &mut self.context {
            context.ctx().wait(future);
        }
    }

    /// Stops the actor, even if its `stopping()` refuses. Returns the fault if it panics there.
    pub(super) async fn stop(&mut self, entry: &BirdEntry) -> Option<Fault> {
        let running = RunningBird::of::<B>(entry);
        self.turns().inspect(|turns| turns.outlive_instance());
        if let Some(context) = &mut self.context {
            context.ctx().stop();
        }
        let polled = poll_fn(|cx| Poll::Ready(self.poll(running, cx))).await;
        running.run(|| self.drop_context());
        if let Poll::Ready(ended) = polled { ended.err() } else { None }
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
