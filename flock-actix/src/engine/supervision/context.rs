//! Hides an actor's type behind [`ActorContext`] and [`AnyActor`].
//!
//! A context is terminated before it is dropped. Otherwise actix would run `stopping()` and `stopped()` on
//! an actor that has panicked, and a second panic there would abort the process.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use actix::dev::ContextFut;
use actix::dev::channel::channel;
use actix::{
    ActorContext as _, ActorFuture, ActorFutureExt, ActorState, Addr, AsyncContext, Context,
    ResponseFuture, SpawnHandle, fut,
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
    fn is_free(&mut self) -> bool;
    /// See [`MailboxProbe::is_empty`].
    fn has_own_messages(&mut self, probe: &MailboxProbe) -> bool;
    /// See [`MailboxProbe::count`].
    fn count_own_messages(&mut self, probe: &MailboxProbe) -> usize;
    /// Makes the next poll write the handle of the actor's first future.
    fn ask_for_first_future(&mut self, first: FirstFuture);
    fn cancel(&mut self, future: SpawnHandle);
    /// Makes the next poll remove the pump from the actor's futures.
    fn suspend_pump(&mut self);
    fn resume_pump(&mut self);
    /// Spawns an empty future, whose handle counts the actor's spawns.
    fn spawn_marker(&mut self) -> SpawnHandle;
    /// Whether anybody but Flock holds an `Addr` of the actor. If not, this wakes the actor's task.
    fn is_address_held(&mut self) -> bool;
}

pub(super) fn new<B: Bird>(bird: B) -> Box<dyn ActorContext> {
    let (address, mailbox) = channel(MAILBOX);
    let future = Context::with_receiver(mailbox).into_future(bird);
    let actor = Typed { future, address: Some(Addr::new(address)), pump: None };
    if const { B::RESTART.is_some() } { Box::new(Supervised::new(actor)) } else { Box::new(actor) }
}

pub(super) struct Typed<B: Bird> {
    pub(super) future: ContextFut<B, Context<B>>,
    /// Makes `ctx.connected()` true. Without it, actix wouldn't restart a supervised actor either.
    address: Option<Addr<B>>,
    /// `None` until the instance is made.
    pub(super) pump: Option<SharedFuture<Pumping>>,
}

impl<B: Bird> Typed<B> {
    pub(super) fn spawn_pump(&mut self) {
        let Some(pump) = &self.pump else { return };
        let handle = self.future.ctx().spawn(pump.share());
        let shared = &pump.0.borrow().shared;
        shared.set_up.pump.set(handle);
        shared.lazy.get().inspect(|in_flight| in_flight.markers.update(|markers| markers + 1));
    }
}

impl<B: Bird> ActorContext for Typed<B> {
    fn poll(&mut self, task: &mut TaskContext<'_>) -> Poll<()> {
        Pin::new(&mut self.future).poll(task)
    }

    fn has_stopped(&mut self) -> bool {
        self.future.ctx().state() == ActorState::Stopped
    }

    fn stop(&mut self) {
        self.address = None;
        self.future.ctx().stop();
    }

    fn spawn(&mut self, pump: Pump, shared: Rc<Shared>) {
        self.pump = Some(SharedFuture::new(Pumping { pump, shared }));
        self.spawn_pump();
    }

    fn run_alone(&mut self, script: Script, shared: Rc<Shared>) {
        self.future.ctx().wait(Scripted { script, shared });
    }

    fn progress(&mut self) -> Progress {
        own_messages::progress(self.future.ctx())
    }

    fn is_free(&mut self) -> bool {
        let ctx = self.future.ctx();
        !ctx.waiting() && ctx.handle() == SpawnHandle::default()
    }

    fn has_own_messages(&mut self, probe: &MailboxProbe) -> bool {
        !probe.is_empty(&mut |messages| send_chirps(self.future.ctx(), messages))
    }

    fn count_own_messages(&mut self, probe: &MailboxProbe) -> usize {
        probe.count(&mut |messages| send_chirps(self.future.ctx(), messages))
    }

    fn ask_for_first_future(&mut self, first: FirstFuture) {
        let tell = move |(), _: &mut B, ctx: &mut Context<B>| first.set(Some(ctx.handle()));
        self.future.ctx().wait(fut::ready(()).map(tell));
    }

    fn cancel(&mut self, future: SpawnHandle) {
        self.future.ctx().cancel_future(future);
    }

    fn suspend_pump(&mut self) {
        let pump = self.pump.as_ref().map(|pump| pump.0.borrow().shared.set_up.pump.get());
        pump.into_iter().for_each(|pump| self.cancel(pump));
    }

    fn resume_pump(&mut self) {
        self.spawn_pump();
    }

    fn spawn_marker(&mut self) -> SpawnHandle {
        self.future.ctx().spawn(own_messages::Marker)
    }

    fn is_address_held(&mut self) -> bool {
        self.address = None;
        let is_held = self.future.ctx().connected();
        self.address = Some(self.future.address());
        is_held
    }
}

impl<B: Bird> Drop for Typed<B> {
    fn drop(&mut self) {
        self.future.ctx().terminate();
    }
}

/// One of Flock's actor futures, which must survive when the context drops it.
pub(super) struct SharedFuture<F>(pub(super) Rc<RefCell<F>>);

impl<F> SharedFuture<F> {
    pub(super) fn new(future: F) -> Self {
        Self(Rc::new(RefCell::new(future)))
    }

    pub(super) fn share(&self) -> Self {
        Self(self.0.clone())
    }

    pub(super) fn is_spawned(&self) -> bool {
        Rc::strong_count(&self.0) > 1
    }
}

impl<B: Bird, F: ActorFuture<B> + Unpin> ActorFuture<B> for SharedFuture<F> {
    type Output = F::Output;

    fn poll(
        self: Pin<&mut Self>,
        bird: &mut B,
        ctx: &mut Context<B>,
        task: &mut TaskContext<'_>,
    ) -> Poll<F::Output> {
        Pin::new(&mut *self.0.borrow_mut()).poll(bird, ctx, task)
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
        if shared.set_up.is_over.get() {
            pump.poll(&mut Actor { bird, ctx, shared }, shared, task);
        } else if !shared.set_up.has_finished() {
            finish_set_up(ctx, shared);
        }
        Poll::Pending
    }
}

/// actix polls the pump for the first time when `started` and its `ctx.wait`s have finished. The tasks that are spawned
/// in this poll count as set-up, so no message may be handled before the next.
#[cold]
fn finish_set_up<B: Bird>(ctx: &mut Context<B>, shared: &Shared) {
    shared.set_up.last.set(ctx.spawn(own_messages::Marker));
    if let Some(in_flight) = shared.lazy.get() {
        in_flight.markers.set(0);
        in_flight.response_futures.set(0);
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
        // A store or a fencing token rejects a stale write. After a merge, the remaining instance saves both states.
        let may_save_stale_state =
            const { B::DURABLE || B::FENCED || (B::MIGRATION.is_some() && !B::REHATCHES) };
        if why == Ending::Superseded && !may_save_stale_state {
            return Box::pin(async { Ok(()) });
        }
        self.bird.before_end(why)
    }

    fn snapshot(&mut self, plane: &Arc<DataPlane>) -> Option<Result<StorableValue, String>> {
        let migration = B::MIGRATION?;
        let mut foreign_fields = self.shared.in_flight().foreign_fields.borrow_mut();
        Some((migration.take)(plane, self.bird, foreign_fields.as_deref_mut()))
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
