//! Hides an actor's type behind [`ActorContext`] and [`AnyActor`].
//!
//! A context is terminated before it is dropped. Otherwise actix would run `stopping()` and `stopped()` on
//! an actor that has panicked, and a second panic there would abort the process.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use actix::dev::ContextFut;
use actix::dev::channel::{AddressSender, channel};
use actix::{
    ActorContext as _, ActorFuture, ActorFutureExt, ActorState, AsyncContext, Context,
    ResponseFuture, SpawnHandle, WrapFuture, fut,
};
use bytes::Bytes;
use flock_proto::MessageId;

use crate::base::codec::StorableValue;
use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::envelope::Envelope;
use crate::engine::bird::any_actor::{AnyActor, Fired, Measured, Merged, Script};
use crate::engine::bird::shared::Shared;
use crate::engine::bird::{Bird, message_handler};
use crate::engine::in_flight::mailbox_probe::MailboxProbe;
use crate::engine::supervision::own_messages::{self, Progress, send_chirps};
use crate::engine::supervision::own_work::futures::FirstFuture;
use crate::engine::supervision::pump::Pump;
use crate::engine::supervision::supervised::Supervised;

/// actix's default capacity.
const MAILBOX: usize = 16;

/// Tells whether an `Addr` of an actor still exists after the actor was dropped.
pub(super) type IsAddressHeld = Box<dyn Fn() -> bool>;

/// An actor in its actix context.
pub(super) trait ActorContext {
    fn poll(&mut self, task: &mut TaskContext<'_>) -> Poll<()>;
    fn has_stopped(&mut self) -> bool;
    fn stop(&mut self);
    fn spawn(&mut self, pump: Pump, shared: Rc<Shared>);
    /// Makes the actor run this script and nothing else, as soon as no `AtomicResponse` is pending.
    fn run_alone(&mut self, script: Script, shared: Rc<Shared>);
    /// Whether a supervised actor has stopped itself, and waits for its restart.
    fn is_paused(&self) -> bool {
        false
    }
    fn progress(&mut self) -> Progress;
    /// See [`MailboxProbe::is_empty`].
    fn has_own_messages(&mut self, probe: &MailboxProbe) -> bool;
    /// See [`MailboxProbe::count`].
    fn count_own_messages(&mut self, probe: &MailboxProbe) -> usize;
    /// Makes the next poll write the handle of the actor's first future.
    fn ask_for_first_future(&mut self, first: FirstFuture);
    fn cancel(&mut self, future: SpawnHandle);
    /// Drops Flock's own address of the actor, which must be about to stop. `None` if there is no other.
    fn release_address(&mut self) -> Option<IsAddressHeld>;
}

pub(super) fn new<B: Bird>(bird: B) -> Box<dyn ActorContext> {
    let (address, mailbox) = channel(MAILBOX);
    let actor = Typed(Context::with_receiver(mailbox).into_future(bird), Some(address));
    if const { B::RESTART.is_some() } { Box::new(Supervised::new(actor)) } else { Box::new(actor) }
}

/// The address makes `ctx.connected()` true. Without one, actix wouldn't restart a supervised actor either.
pub(super) struct Typed<B: Bird>(pub(super) ContextFut<B, Context<B>>, Option<AddressSender<B>>);

impl<B: Bird> ActorContext for Typed<B> {
    fn poll(&mut self, task: &mut TaskContext<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(task)
    }

    fn has_stopped(&mut self) -> bool {
        self.0.ctx().state() == ActorState::Stopped
    }

    fn stop(&mut self) {
        self.0.ctx().stop();
    }

    fn spawn(&mut self, pump: Pump, shared: Rc<Shared>) {
        let pump = self.0.ctx().spawn(Pumping { pump, shared: shared.clone() });
        shared.set_up.pump.set(pump);
    }

    fn run_alone(&mut self, script: Script, shared: Rc<Shared>) {
        self.0.ctx().wait(Scripted { script, shared });
    }

    fn progress(&mut self) -> Progress {
        own_messages::progress(self.0.ctx())
    }

    fn has_own_messages(&mut self, probe: &MailboxProbe) -> bool {
        !probe.is_empty(&mut |messages| send_chirps(self.0.ctx(), messages))
    }

    fn count_own_messages(&mut self, probe: &MailboxProbe) -> usize {
        probe.count(&mut |messages| send_chirps(self.0.ctx(), messages))
    }

    fn ask_for_first_future(&mut self, first: FirstFuture) {
        let tell = move |(), _: &mut B, ctx: &mut Context<B>| first.set(Some(ctx.handle()));
        self.0.ctx().wait(fut::ready(()).map(tell));
    }

    fn cancel(&mut self, future: SpawnHandle) {
        self.0.ctx().cancel_future(future);
    }

    fn release_address(&mut self) -> Option<IsAddressHeld> {
        let address = self.1.take()?.downgrade();
        self.0.ctx().connected().then(|| Box::new(move || address.upgrade().is_some()) as _)
    }
}

impl<B: Bird> Drop for Typed<B> {
    fn drop(&mut self) {
        self.0.ctx().terminate();
    }
}

pub(super) struct Pumping {
    pub(super) pump: Pump,
    pub(super) shared: Rc<Shared>,
}

impl<B: Bird> ActorFuture<B> for Pumping {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        let Self { pump, shared } = self.get_mut();
        if !shared.set_up.is_over() {
            end_set_up(bird, ctx, shared);
            if B::SCOPED {
                return Poll::Pending;
            }
        }
        pump.poll(&mut Actor { bird, ctx, shared }, shared, task);
        Poll::Pending
    }
}

/// actix polls the pump for the first time when `started` and its `ctx.wait`s have finished.
#[cold]
fn end_set_up<B: Bird>(bird: &B, ctx: &mut Context<B>, shared: &Shared) {
    shared.set_up.last.set(ctx.spawn(own_messages::Marker));
    shared.lazy.get().inspect(|in_flight| in_flight.markers.set(0));
    if B::SCOPED {
        // The tasks that are spawned in this poll count as set-up, so no handler may run before the next.
        ctx.wait(tokio::task::yield_now().into_actor(bird));
    }
}

pub(super) struct Scripted {
    pub(super) script: Script,
    pub(super) shared: Rc<Shared>,
}

impl<B: Bird> ActorFuture<B> for Scripted {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        let Self { script, shared } = self.get_mut();
        script.poll(&mut Actor { bird, ctx, shared }, task)
    }
}

/// An actor while one of its futures is polled. Only then does actix give access to it.
struct Actor<'a, B: Bird> {
    bird: &'a mut B,
    ctx: &'a mut Context<B>,
    shared: &'a Rc<Shared>,
}

impl<B: Bird> AnyActor for Actor<'_, B> {
    fn is_waiting(&self) -> bool {
        self.ctx.waiting()
    }

    fn is_stopping(&self) -> bool {
        self.ctx.state().stopping()
    }

    fn has_own_messages(&mut self) -> bool {
        let probe = &self.shared.in_flight().mailbox_probe;
        !probe.is_empty(&mut |messages| send_chirps(self.ctx, messages))
    }

    fn handle(&mut self, envelope: Envelope) {
        message_handler::run(envelope, self.bird, self.ctx, self.shared);
    }

    fn fire(
        &mut self,
        message: MessageId,
        plane: &Arc<DataPlane>,
        body: &[u8],
    ) -> Result<Fired, CallError> {
        let fire = message_handler::find::<B>(message).and_then(|handler| handler.fire);
        fire.ok_or(CallError::NotHeard)?(self.bird, self.ctx, plane, body)
    }

    fn will_end(&mut self, why: Ending) {
        self.bird.will_end(why, self.ctx);
    }

    fn before_idle_end(&mut self) -> ResponseFuture<anyhow::Result<()>> {
        self.bird.before_idle_end()
    }

    fn before_end(&mut self, why: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.bird.before_end(why)
    }

    fn snapshot(&mut self, plane: &Arc<DataPlane>) -> Option<Result<StorableValue, String>> {
        Some((B::MIGRATION?.take)(plane, self.bird))
    }

    fn snapshot_size(&mut self, plane: &Arc<DataPlane>) -> Measured {
        (B::MIGRATION?.measure)(plane, self.bird)
    }

    fn merge(&mut self, plane: &Arc<DataPlane>, snapshot: Bytes) -> Result<Merged, String> {
        let Some(migration) = B::MIGRATION else { return Ok(Merged::No) };
        (migration.merge)(plane, self.bird, snapshot)
    }

    fn run_alone(&mut self, script: Script) {
        self.ctx.wait(Scripted { script, shared: self.shared.clone() });
    }
}
