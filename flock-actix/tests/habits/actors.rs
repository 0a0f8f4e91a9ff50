//! The habits, from actix's documentation and tests, and from programs that use it.
//!
//! One actor has them all, because each species would slow the build. It gets ten orders, and each finished order
//! counts as work. So does each item from the world's queue, and each running poller.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::{Migrate, SnapshotError};
use flock_actix::{Bird, Hatching, bird};
use futures_util::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::common::{Boom, HOUR, Retire};

pub(super) const TICK: Duration = Duration::from_millis(100);
/// How long an order takes, if it takes time.
pub(super) const WORK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Habit {
    AtOnce,
    /// Each order blocks the mailbox, so the last waits for longer than a call would.
    SlowHandler,
    WaitInStarted,
    Atomic,
    ActFuture,
    PlainFuture,
    OwnAddress,
    Notify,
    NotifyFuture,
    NotifyLater,
    Spawn,
    RunLater,
    /// The future of one order spawns the next step.
    FollowUp,
    CancelledTimer,
    IntervalInStarted,
    IntervalAndSpawn,
    /// Each tick of an interval from `started` begins the work for the orders so far.
    TickSpawns,
    IntervalInHandler,
    /// A future of `started` ends while two others go on, so actix puts the work between these.
    SpawnAmongIntervals,
    /// A timer from `started` schedules its own next run.
    TimerChain,
    Stream,
    MessageStream,
    ConnectThenStream,
    /// The handler of a stream spawns a future for each item.
    StreamSpawns,
    ReplyToAddress,
    ReplyToRecipient,
    ReplyToWeakAddress,
    ChildInStarted,
    ChildInHatch,
    /// A child that takes its time gets each order with `do_send`.
    CastToChild,
    CallToChild,
    TaskFeedsAddress,
    TaskInHandler,
    FlushInStopped,
    FlushUnlessMoved,
    FlushBeforeEnd,
    TaskInStopped,
    RefusesToStop,
    Connected,
    SystemService,
}

/// What the actor shares with its test.
pub(super) struct World {
    pub(super) done: AtomicU32,
    pub(super) ticks: AtomicU32,
    pub(super) starts: AtomicU32,
    /// Gives each item to one of its consumers, as a broker does.
    pub(super) queue: Semaphore,
    /// Runs outside of any nest.
    worker: Addr<Helper>,
}

impl World {
    pub(super) fn new() -> Arc<Self> {
        let (done, ticks, starts) = Default::default();
        Arc::new(Self { done, ticks, starts, queue: Semaphore::new(0), worker: Helper.start() })
    }

    pub(super) fn finish(&self, count: u32) {
        self.done.fetch_add(count, SeqCst);
    }

    pub(super) fn tick(&self) {
        self.ticks.fetch_add(1, SeqCst);
    }

    fn items(self: &Arc<Self>) -> impl Stream<Item = Finish> + use<> {
        stream::unfold(self.clone(), async |world| {
            world.queue.acquire().await.ok()?.forget();
            Some((Finish, world))
        })
    }
}

pub(super) struct Clerk<const SCOPED: bool> {
    habit: Habit,
    world: Arc<World>,
    /// The orders that the actor has taken. This is its whole snapshot.
    orders: u32,
    /// `None` under plain actix.
    me: Option<Recipient<Finish>>,
    poller: Option<Addr<Poller>>,
    child: Option<Addr<Helper>>,
}

macro_rules! messages {
    ($($name:ident),*) => {$(
        #[derive(Message, Serialize, Deserialize)]
        #[rtype(result = "()")]
        pub(super) struct $name;
    )*};
}

messages!(Order, AtomicOrder, ActOrder, PlainOrder, Finish);

bird!(Clerk<false> as "plain", migrates { Order, AtomicOrder, ActOrder, PlainOrder, Finish, Boom });
bird!(Clerk<true> as "scoped", migrates, scoped { Order, AtomicOrder, ActOrder, PlainOrder, Finish, Boom });

impl<const SCOPED: bool> Clerk<SCOPED> {
    pub(super) fn new(habit: Habit, world: Arc<World>) -> Self {
        let poller = (habit == Habit::ChildInHatch).then(|| Poller(world.clone()).start());
        Self { habit, world, orders: 0, me: None, poller, child: None }
    }

    fn work(&self) -> impl ActorFuture<Self, Output = ()> + use<SCOPED> {
        sleep(WORK).into_actor(self).map(|(), clerk, _| clerk.world.finish(1))
    }

    fn tick_again(&mut self, ctx: &mut Context<Self>) {
        self.world.tick();
        ctx.run_later(TICK, Self::tick_again);
    }

    /// A job that counts as work by itself.
    fn job(&self) -> Job {
        let world = self.world.clone();
        Job(Box::new(move || world.finish(1)))
    }
}

impl<const SCOPED: bool> Actor for Clerk<SCOPED> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let world = self.world.clone();
        world.starts.fetch_add(1, SeqCst);
        match self.habit {
            Habit::WaitInStarted => ctx.wait(sleep(6 * WORK).into_actor(self)),
            Habit::IntervalInStarted | Habit::IntervalAndSpawn => {
                ctx.run_interval(TICK, |clerk, _| clerk.world.tick());
            }
            Habit::TickSpawns => {
                ctx.run_interval(TICK / 4, |clerk, ctx| {
                    (0..std::mem::take(&mut clerk.orders))
                        .for_each(|_| _ = ctx.spawn(clerk.work()));
                });
            }
            Habit::SpawnAmongIntervals => {
                ctx.run_interval(TICK, |clerk, _| clerk.world.tick());
                ctx.run_interval(HOUR, |_, _| {});
                ctx.run_later(TICK * 9 / 4, |_, _| {});
                ctx.run_interval(HOUR, |_, _| {});
                ctx.run_interval(HOUR, |_, _| {});
            }
            Habit::TimerChain => self.tick_again(ctx),
            Habit::Stream | Habit::StreamSpawns => _ = ctx.add_stream(world.items()),
            Habit::MessageStream => ctx.add_message_stream(world.items()),
            Habit::ConnectThenStream => {
                let connect = sleep(TICK / 10).into_actor(self);
                ctx.wait(connect.map(move |(), _, ctx| _ = ctx.add_stream(world.items())));
            }
            Habit::ChildInStarted => self.poller = Some(Poller(world).start()),
            Habit::CastToChild | Habit::CallToChild => self.child = Some(Helper.start()),
            Habit::TaskFeedsAddress => {
                let me = ctx.address();
                actix::spawn(futures_util::StreamExt::for_each(world.items(), move |item| {
                    me.do_send(item);
                    async {}
                }));
            }
            _ => {}
        }
    }

    fn stopping(&mut self, _: &mut Context<Self>) -> Running {
        if self.habit == Habit::RefusesToStop { Running::Continue } else { Running::Stop }
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        let (world, orders) = (self.world.clone(), self.orders);
        let has_moved = Ending::current() == Some(Ending::Move);
        match self.habit {
            Habit::FlushInStopped | Habit::FlushBeforeEnd => world.finish(orders),
            Habit::FlushUnlessMoved if !has_moved => world.finish(orders),
            Habit::TaskInStopped if !has_moved => drop(actix::spawn(async move {
                sleep(TICK).await;
                world.finish(orders);
            })),
            _ => {}
        }
    }
}

impl<const SCOPED: bool> Handler<Order> for Clerk<SCOPED> {
    type Result = ();

    fn handle(&mut self, _: Order, ctx: &mut Context<Self>) {
        self.orders += 1;
        let world = self.world.clone();
        match self.habit {
            Habit::AtOnce | Habit::WaitInStarted | Habit::RefusesToStop => world.finish(1),
            Habit::SlowHandler => {
                ctx.wait(sleep(7 * TICK).into_actor(self).map(move |(), _, _| world.finish(1)));
            }
            Habit::OwnAddress => ctx.address().do_send(AtomicOrder),
            Habit::Notify => ctx.notify(AtomicOrder),
            Habit::NotifyFuture => ctx.notify(ActOrder),
            Habit::NotifyLater => _ = ctx.notify_later(Finish, WORK),
            Habit::Spawn | Habit::IntervalAndSpawn => _ = ctx.spawn(self.work()),
            Habit::SpawnAmongIntervals if self.orders == 1 => _ = ctx.spawn(self.work()),
            Habit::RunLater => _ = ctx.run_later(WORK, move |_, _| world.finish(1)),
            Habit::FollowUp => _ = ctx.run_later(WORK, |clerk, ctx| _ = ctx.spawn(clerk.work())),
            Habit::CancelledTimer => {
                let timer = ctx.notify_later(Finish, WORK);
                ctx.cancel_future(timer);
            }
            Habit::IntervalInHandler if self.orders == 1 => {
                ctx.run_interval(TICK, move |_, _| world.tick());
            }
            Habit::ReplyToAddress | Habit::ReplyToRecipient => {
                let me = self.me.clone().filter(|_| self.habit == Habit::ReplyToRecipient);
                let me = me.unwrap_or_else(|| ctx.address().recipient());
                world.worker.do_send(Job(Box::new(move || me.do_send(Finish))));
            }
            Habit::ReplyToWeakAddress => {
                let me = ctx.address().downgrade();
                let reply = move || me.upgrade().into_iter().for_each(|me| me.do_send(Finish));
                world.worker.do_send(Job(Box::new(reply)));
            }
            Habit::CastToChild => self.child.iter().for_each(|child| child.do_send(self.job())),
            Habit::CallToChild if let Some(child) = &self.child => {
                ctx.spawn(child.send(self.job()).into_actor(self).map(|_, _, _| ()));
            }
            Habit::TaskInHandler => drop(actix::spawn(async move {
                sleep(2 * WORK).await;
                world.finish(1);
            })),
            Habit::Connected => world.finish(ctx.connected().into()),
            Habit::SystemService => Helper::from_registry().do_send(self.job()),
            _ => {}
        }
    }
}

impl<const SCOPED: bool> Handler<AtomicOrder> for Clerk<SCOPED> {
    type Result = AtomicResponse<Self, ()>;

    fn handle(&mut self, _: AtomicOrder, _: &mut Context<Self>) -> Self::Result {
        let work = sleep(TICK).into_actor(self).map(|(), clerk, _| clerk.world.finish(1));
        AtomicResponse::new(Box::pin(work))
    }
}

impl<const SCOPED: bool> Handler<ActOrder> for Clerk<SCOPED> {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, _: ActOrder, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.work())
    }
}

impl<const SCOPED: bool> Handler<PlainOrder> for Clerk<SCOPED> {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: PlainOrder, _: &mut Context<Self>) -> Self::Result {
        let world = self.world.clone();
        Box::pin(async move {
            sleep(WORK).await;
            world.finish(1);
        })
    }
}

impl<const SCOPED: bool> Handler<Finish> for Clerk<SCOPED> {
    type Result = ();

    fn handle(&mut self, _: Finish, _: &mut Context<Self>) {
        self.world.finish(1);
    }
}

impl<const SCOPED: bool> StreamHandler<Finish> for Clerk<SCOPED> {
    fn handle(&mut self, _: Finish, ctx: &mut Context<Self>) {
        match self.habit {
            Habit::StreamSpawns => _ = ctx.spawn(self.work()),
            _ => self.world.finish(1),
        }
    }
}

impl<const SCOPED: bool> Handler<Boom> for Clerk<SCOPED> {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom");
    }
}

impl<const SCOPED: bool> Handler<Retire> for Clerk<SCOPED> {
    type Result = ();

    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

macro_rules! species {
    ($($scoped:literal),*) => {$(
        impl Bird for Clerk<$scoped> {
            type Args = Habit;

            async fn hatch(habit: Habit, bird: &Hatching) -> anyhow::Result<Self> {
                Self::restore(habit, Ok(0), bird)
            }

            fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
                if self.habit == Habit::FlushBeforeEnd {
                    self.world.finish(std::mem::take(&mut self.orders));
                }
                Box::pin(async { Ok(()) })
            }
        }

        impl Migrate for Clerk<$scoped> {
            type Snapshot = u32;

            fn snapshot(&mut self) -> u32 {
                self.orders
            }

            fn restore(habit: Habit, orders: Result<u32, SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
                let clerk = Self::new(habit, bird.data::<Arc<World>>()?.clone());
                Ok(Self { orders: orders?, me: Some(bird.bird_ref::<Self>().into()), ..clerk })
            }
        }
    )*};
}

species!(false, true);

struct Poller(Arc<World>);

impl Actor for Poller {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(TICK, |poller, _| poller.0.tick());
    }
}

/// Runs one job in each tick.
#[derive(Default)]
struct Helper;

#[derive(Message)]
#[rtype(result = "()")]
struct Job(Box<dyn FnOnce() + Send>);

impl Actor for Helper {
    type Context = Context<Self>;
}

impl Supervised for Helper {}

impl SystemService for Helper {}

impl Handler<Job> for Helper {
    type Result = AtomicResponse<Self, ()>;

    fn handle(&mut self, Job(job): Job, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(sleep(2 * TICK).into_actor(self).map(|(), _, _| job())))
    }
}
