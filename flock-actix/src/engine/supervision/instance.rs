//! One instance of a bird: runs its actor, catches its panics, and ends it.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use actix::SpawnHandle;
use flock_proto::SpeciesId;

use crate::base::runtime::activity::{self, RunningBird};
use crate::base::runtime::panics::{caught, explained};
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::orders::InstanceEnd;
use crate::engine::bird::any_actor::{Polled, Script};
use crate::engine::bird::handlers::Handlers;
use crate::engine::bird::shared::Shared;
use crate::engine::calls::deferred_casts::{Deferral, outside_turn};
use crate::engine::durability::{Engine, Halted};
use crate::engine::supervision::blueprint::NewActor;
use crate::engine::supervision::context::ActorContext;
use crate::engine::supervision::history::Source;
use crate::engine::supervision::own_messages::Progress;
use crate::engine::supervision::own_work::futures::FirstFuture;
use crate::engine::supervision::own_work::scope::Scope;
use crate::engine::supervision::own_work::set_up::SetUpTasks;
use crate::engine::supervision::pump::Pump;

/// How an instance ended: `Ok` if the actor stopped itself.
pub(super) type Ended = Result<(), Fault>;

/// Why an instance ended although its actor didn't stop.
pub(super) enum Fault {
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

/// An actor that hasn't started.
pub(super) struct Hatched {
    pub(super) actor: NewActor,
    pub(super) source: Source,
    pub(super) engine: Option<Box<Engine>>,
    /// What its `hatch` or `restore` has spawned.
    pub(super) tasks: SetUpTasks,
}

pub(super) struct Instance {
    actor: Actor,
    pub(super) shared: Rc<Shared>,
}

struct Actor {
    /// `None` once the instance has ended.
    context: Option<Box<dyn ActorContext>>,
    scope: Scope,
    handlers: &'static Handlers,
    /// The hash of the bird's name.
    hash: u64,
}

impl Instance {
    pub(super) fn new(
        mut actor: NewActor,
        engine: Option<Box<Engine>>,
        pump: Pump,
        scope: Scope,
    ) -> Self {
        let handlers = pump.handlers;
        let hash = pump.entry.hash;
        let shared = Shared::new(engine);
        actor.spawn(pump, shared.clone());
        Self { actor: Actor { context: Some(actor), scope, handlers, hash }, shared }
    }

    pub(super) fn engine(&self) -> Option<&Engine> {
        self.shared.engine.as_deref()
    }

    /// Whether the end of this instance has interrupted a message that Flock itself repeats.
    pub(super) fn is_crash_exempt(&self) -> bool {
        self.shared.lazy.get().is_some_and(|in_flight| in_flight.crash_exemptions.any())
            || self.engine().is_some_and(Engine::was_reminded)
    }

    /// Whether a turn has left a state that can't be stored.
    pub(super) fn has_unstorable_state(&self) -> bool {
        self.engine().is_some_and(Engine::has_unstorable_state)
    }

    /// Whether an operator's change waits for the orderly end of this instance.
    #[inline]
    pub(super) fn restarts_in_order(&self) -> bool {
        self.engine().is_some_and(Engine::restarts_in_order)
    }

    /// Polls the actor. Ready when the bird has stopped itself, or can't go on.
    #[inline]
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Ended> {
        let Self { actor, shared } = self;
        let polled = actor.running().run(|| {
            let polled = match &shared.engine {
                None => actor.poll(shared, cx),
                Some(engine) => match engine.poll(|| actor.poll(shared, cx)) {
                    Ok(polled) => polled,
                    Err(why) => return Poll::Ready(actor.halt(why, shared, cx)),
                },
            };
            match polled {
                Polled::Runs => Poll::Pending,
                Polled::Stopped { .. } => Poll::Ready(Ok(())),
                Polled::Crashed(panic) => Poll::Ready(Err(Fault::Panic(panic))),
            }
        });
        shared.time_slice.end_poll(|| {
            // A `ResponseFuture` runs as a task, and its time belongs to the bird's slice.
            if polled.is_pending() && shared.open_calls() > 0 {
                actor.scope.run_ready();
            }
        });
        polled
    }

    /// Polls the instance until it ends.
    pub(super) async fn run(&mut self) -> Ended {
        poll_fn(|cx| self.poll(cx)).await
    }

    /// Makes the actor run this script and nothing else, as soon as no `AtomicResponse` is pending. The
    /// caller must poll the instance afterwards.
    pub(super) fn run_alone(&mut self, script: Script) {
        if let Some(context) = &mut self.actor.context {
            context.run_alone(script, self.shared.clone());
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.actor.context.as_ref().is_some_and(|context| context.is_paused())
    }

    pub(super) fn progress(&mut self) -> Progress {
        let context = self.actor.context.as_mut();
        let progress = context.map_or(Progress::Stopped, |context| context.progress());
        if let Progress::Free(_) = progress {
            self.shared.in_flight().markers.update(|markers| markers + 1);
        }
        progress
    }

    /// Whether the last poll has run all futures. Unlike [`Self::progress`], this adds none.
    pub(super) fn is_free(&mut self) -> bool {
        self.actor.context.as_mut().is_some_and(|context| context.is_free())
    }

    pub(super) const fn scope(&mut self) -> &mut Scope {
        &mut self.actor.scope
    }

    /// Makes the next poll write the handle of the actor's first future.
    pub(super) fn ask_for_first_future(&mut self, first: FirstFuture) {
        if let Some(context) = &mut self.actor.context {
            context.ask_for_first_future(first);
        }
    }

    pub(super) fn cancel(&mut self, future: SpawnHandle) {
        self.actor.context.iter_mut().for_each(|context| context.cancel(future));
    }

    /// Runs `look` while the pump isn't among the actor's futures, from its first poll on.
    pub(super) fn without_pump<R>(&mut self, look: impl FnOnce(&mut Self) -> R) -> R {
        self.actor.context.iter_mut().for_each(|context| context.suspend_pump());
        let seen = look(self);
        self.actor.context.iter_mut().for_each(|context| context.resume_pump());
        seen
    }

    /// See [`ActorContext::is_address_held`].
    pub(super) fn is_address_held(&mut self) -> bool {
        self.actor.context.as_mut().is_some_and(|context| context.is_address_held())
    }

    /// Whether messages wait at the `Addr` of an actor that can still handle them. This wakes its task.
    pub(super) fn has_own_messages(&mut self) -> bool {
        let probe = &self.shared.in_flight().mailbox_probe;
        self.actor.context.as_mut().is_some_and(|context| context.has_own_messages(probe))
    }

    /// Counts the messages that wait at the actor's `Addr`. Counting adds messages to that mailbox, so the caller
    /// must [`stop`](Self::stop) the actor next.
    pub(super) fn count_own_messages(&mut self) -> usize {
        // What the bird's tasks send after this count would be lost unnoticed.
        self.actor.scope.run_ready();
        let probe = &self.shared.in_flight().mailbox_probe;
        self.actor.context.as_mut().map_or(0, |context| context.count_own_messages(probe))
    }

    /// Stops the actor, even if its `stopping()` refuses. Returns the fault if it panics there.
    pub(super) async fn stop(&mut self, why: Ending) -> Option<Fault> {
        self.engine().into_iter().for_each(Engine::end_only_the_instance);
        self.actor.scope.note_ending(why);
        self.actor.context.iter_mut().for_each(|context| context.stop());
        let mut stop = |cx: &mut Context<'_>| {
            let polled = self.poll(cx);
            self.actor.running().run(|| self.actor.drop_context());
            polled
        };
        let polled = poll_fn(|cx| Poll::Ready(why.during(|| stop(cx)))).await;
        if let Poll::Ready(ended) = polled { ended.err() } else { None }
    }

    /// Drops the actor without its `stopping` and `stopped`, because it goes on elsewhere with all its state.
    pub(super) fn end_without_hooks(&mut self) {
        self.actor.scope.note_ending(Ending::Move);
        Ending::Move.during(|| self.actor.running().run(|| self.actor.drop_context()));
    }
}

impl Actor {
    #[inline]
    const fn running(&self) -> RunningBird {
        RunningBird::new(self.hash, self.handlers.id)
    }

    #[inline]
    fn poll(&mut self, shared: &Shared, cx: &mut Context<'_>) -> Polled {
        let Some(context) = &mut self.context else {
            return Polled::Stopped { has_panicked: false };
        };
        let polled = if shared.set_up.is_over.get() {
            self.scope.collect_work(|| caught(|| context.poll(cx)))
        } else {
            poll_set_up(&mut self.scope, self.handlers.id, shared, &mut **context, cx)
        };
        match polled {
            Ok(Poll::Pending) => Polled::Runs,
            ended => self.end(ended.err(), shared),
        }
    }

    #[cold]
    fn end(&mut self, panic: Option<String>, shared: &Shared) -> Polled {
        let has_stopped = self.context.as_mut().is_some_and(|context| context.has_stopped());
        let polled = match panic {
            Some(panic) if !has_stopped => {
                self.report_crash(shared);
                let handler = activity::message().and_then(|id| self.handlers.with_id(id));
                Polled::Crashed(explained(panic, handler.map(|handler| handler.name)))
            }
            panic => {
                shared.lazy.get().inspect(|in_flight| in_flight.ended());
                self.scope.note_ending(Ending::Stop);
                Polled::Stopped { has_panicked: panic.is_some() }
            }
        };
        if matches!(polled, Polled::Crashed(_)) {
            // What the actor's `Drop` and its last tasks send isn't undone with the turn that has panicked.
            outside_turn(|| self.drop_context());
        } else {
            self.drop_context();
        }
        polled
    }

    /// Ends the actor of a durable bird that can't go on.
    #[cold]
    fn halt(&mut self, why: Halted, shared: &Rc<Shared>, cx: &mut Context<'_>) -> Ended {
        if let (Halted::Deleted, Some(context)) = (&why, &mut self.context)
            && let Some(script) =
                shared.engine.as_ref().and_then(|engine| engine.last_run_for_waiters())
        {
            context.run_alone(script, shared.clone());
            self.poll(shared, cx);
        }
        shared.in_flight().ended();
        if let (Halted::Deleted, Some(context)) = (&why, &mut self.context) {
            // Runs the actor's hooks. It ends even if they refuse or panic.
            context.stop();
            let deferral = shared.engine.as_ref().and_then(|engine| engine.deferral_of_deleted());
            Deferral::within(deferral, || self.poll(shared, cx));
        }
        self.drop_context();
        shared.engine.iter().for_each(|engine| engine.end());
        match why {
            Halted::Deleted => Ok(()),
            Halted::Crashed(why) => Err(Fault::Panic(why)),
            Halted::Outdated => Err(Fault::Outdated),
        }
    }

    /// A durable bird loses only its futures.
    fn report_crash(&mut self, shared: &Shared) {
        let Some(context) = &mut self.context else { return };
        shared.in_flight().markers.update(|markers| markers + 1);
        let has_spawned = shared.spawned_since_set_up(context.spawn_marker()) > 0;
        if shared.set_up.is_over.get() && (shared.engine.is_none() || has_spawned) {
            self.scope.entry().note_crash();
        }
    }

    fn drop_context(&mut self) {
        if let Some(context) = self.context.take() {
            self.scope.end(|| drop(caught(|| drop(context))));
        }
    }
}

#[cold]
fn poll_set_up(
    scope: &mut Scope,
    species: SpeciesId,
    shared: &Shared,
    context: &mut dyn ActorContext,
    cx: &mut Context<'_>,
) -> Result<Poll<()>, String> {
    let polled = scope.collect_set_up(species, || caught(|| context.poll(cx)))?;
    if polled.is_ready() || !shared.set_up.has_finished() {
        return Ok(polled);
    }
    shared.set_up.is_over.set(true);
    // Only a child that has looked at its mailbox shows that it gets a message.
    scope.run_ready();
    shared.set_up.has_shared_address.set(context.is_address_held());
    scope.collect_work(|| caught(|| context.poll(cx)))
}

impl Drop for Actor {
    fn drop(&mut self) {
        self.drop_context();
    }
}
