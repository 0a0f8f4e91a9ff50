//! `scoped` and its warnings under load, in a large leave, and with Flock's other features.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::groups::BirdGroups;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Hatching};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::actors::*;
use super::trial::{name_on_first, start_on_first, two_nests};
use crate::common::*;

fn warnings_about(bird: &str) -> Vec<String> {
    Warnings::install()
        .lines_of_this_thread()
        .into_iter()
        .filter(|line| line.contains(bird))
        .collect()
}

async fn until_moved(flock: &TestFlock, birds: usize) {
    flock.nest(0).set_weight(0).await.unwrap();
    wait_until("all have moved", async || flock.nest(1).local_birds().await.len() == birds).await;
}

#[simulated::test(virtual_only)]
async fn a_bird_that_gets_orders_all_the_time_moves_without_a_lost_order_or_a_failed_call() {
    Warnings::install();
    let world = World::new();
    let flock = two_nests::<Clerk<true>>(&world, |nest| nest).await;
    let clerk = start_on_first::<Clerk<true>>(&flock, "busy-clerk", Habit::FollowUp).await;
    let calls = (0..80).map(async |n| {
        sleep(TICK * n).await;
        clerk.send(Order).await
    });
    let moves = async {
        sleep(WORK).await;
        let begun = Instant::now();
        until_moved(&flock, 1).await;
        begun.elapsed()
    };
    let (answers, took) = tokio::join!(join_all(calls), moves);
    sleep(3 * WORK).await;
    assert_eq!((answers, world.done.load(SeqCst)), (vec![Ok(()); 80], 80));
    assert!(took < Duration::from_secs(5), "{took:?}");
    assert_eq!(warnings_about("busy-clerk"), [""; 0]);
}

#[simulated::test(virtual_only)]
async fn the_wait_for_an_endless_future_fails_no_call() {
    let flock = two_nests::<Clerk<true>>(&World::new(), |nest| nest).await;
    let clerk = start_on_first::<Clerk<true>>(&flock, "endless", Habit::IntervalInHandler).await;
    clerk.send(Order).await.unwrap();
    let calls = (0..60).map(async |n| {
        sleep(TICK * n).await;
        // The rest of the default deadline is for the move itself.
        clerk.send(Finish).deadline(Duration::from_secs(4)).await
    });
    let (answers, ()) = tokio::join!(join_all(calls), until_moved(&flock, 1));
    assert_eq!(answers, vec![Ok(()); 60]);
}

/// On the far side of a partition, Flock hatches a bird that migrates, and then restores it from that first state.
#[simulated::test(virtual_only)]
async fn each_side_of_a_partition_has_one_child_and_one_is_left_after_the_heal() {
    let world = World::new();
    let flock = two_nests::<Clerk<true>>(&world, |nest| nest).await;
    start_on_first::<Clerk<true>>(&flock, "split", Habit::ChildInHatch).await;
    let pollers = async || {
        world.ticks.store(0, SeqCst);
        sleep(WORK).await;
        (world.ticks.load(SeqCst) + 5) / 10
    };
    flock.partition(&[0], &[1]);
    wait_until("it runs twice", async || flock.nest(1).local_birds().await.len() == 1).await;
    assert_eq!(pollers().await, 2);
    flock.heal();
    flock.one_life_each(1, PATIENCE).await;
    assert_eq!(pollers().await, 1);
}

/// Each bird has an endless future, and counts its votes.
async fn leave_with_endless_futures(birds: usize, describe: fn(Builder) -> Builder) {
    Warnings::install();
    let flock = TestFlock::with(2, move |nest| describe(nest.species::<Poll>())).await;
    flock.nest(1).set_weight(0).await.unwrap();
    flock.agree().await;
    let polls: Vec<_> =
        (0..birds as u64).map(|id| flock.nest(1).by_id::<Poll>(id).unwrap()).collect();
    for polls in polls.chunks(500) {
        assert!(join_all(polls.iter().map(|poll| poll.vote())).await.iter().all(Result::is_ok));
    }
    flock.nest(1).set_weight(1).await.unwrap();
    assert_eq!(flock.nest(0).leave().await.unwrap().left_behind, []);
    for polls in polls.chunks(500) {
        let votes = join_all(polls.iter().map(|poll| poll.vote())).await;
        assert!(votes.iter().all(|votes| *votes == Ok(2)));
    }
    let warnings = warnings_about("poll-");
    assert!(matches!(&warnings[..], [once] if once.contains("will_end")), "{warnings:#?}");
}

#[derive(Clone, Hatch, serde::Serialize, serde::Deserialize, flock_actix::in_memory::Migrate)]
struct Poll(#[hatch(default)] u32);

#[species("poll", id = u64, in_memory, migrates, scoped)]
impl Poll {
    pub(crate) fn vote(&mut self, ctx: &mut Context<Self>) -> u32 {
        ctx.spawn(std::future::pending().into_actor(self));
        self.0 += 1;
        self.0
    }
}

#[simulated::test(virtual_only)]
async fn a_leave_that_has_less_time_than_its_birds_would_wait_keeps_all_state_and_warns_once() {
    leave_with_endless_futures(600, |nest| nest.leave_timeout(Duration::from_secs(4))).await;
}

#[simulated::test(virtual_only)]
#[ignore = "long: moves 10,000 birds"]
async fn a_leave_of_ten_thousand_birds_whose_futures_never_end_keeps_all_state() {
    leave_with_endless_futures(10_000, |nest| nest).await;
}

/// Durable, supervised and scoped, and a member of a group.
#[derive(Hatch)]
struct Till {
    total: Stored<u64>,
    groups: BirdGroups,
}

#[species("till", id = u64, supervised, scoped, handlers(Retire, Close))]
impl Till {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.groups.join::<Retire>("tills", ctx).unwrap();
        ctx.run_interval(TICK, |_, _| {});
    }

    pub(crate) fn add_later(&mut self, ctx: &mut Context<Self>) {
        ctx.run_later(WORK, |till, _| *till.total.write() += 1);
    }

    /// The name must not clash with `BirdRef`'s own method.
    pub(crate) fn try_send(&self) -> u64 {
        *self.total.read()
    }
}

impl Supervised for Till {}

impl Handler<Retire> for Till {
    type Result = ();

    fn handle(&mut self, _: Retire, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

/// Stops the actor, and answers afterwards.
#[derive(Message, serde::Serialize, serde::Deserialize)]
#[rtype(result = "u32")]
struct Close;

macro_rules! closes {
    ($($bird:ty),*) => {$(
        impl Handler<Close> for $bird {
            type Result = ResponseFuture<u32>;

            fn handle(&mut self, _: Close, ctx: &mut Context<Self>) -> Self::Result {
                ctx.stop();
                Box::pin(async {
                    sleep(TICK).await;
                    Clock::from_registry().send(Now).await.unwrap()
                })
            }
        }
    )*};
}

closes!(Till, Kiosk);

#[simulated::test(virtual_only)]
async fn a_durable_supervised_member_commits_its_late_work_before_it_moves_and_nothing_warns() {
    Warnings::install();
    let flock = TestFlock::with(2, |nest| nest.species::<Till>()).await;
    let till = flock.nest(1).bird::<Till>(&name_on_first::<Till>(&flock, "till")).unwrap();
    till.send(Retire).await.unwrap();
    till.add_later().await.unwrap();
    until_moved(&flock, 1).await;
    assert_eq!(till.try_send().await, Ok(1));
    assert_eq!(warnings_about("till-"), [""; 0]);
}

struct Kiosk;

#[species("kiosk", id = u64, in_memory, scoped, handlers(Close))]
impl Kiosk {
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Clock::from_registry();
        Ok(Self)
    }

    pub(crate) fn remind(&self, ctx: &mut Context<Self>) {
        ctx.run_later(HOUR, |_, _| {});
    }
}

/// Starts as the documentation of `scoped` advises.
#[derive(Default)]
struct Clock;

#[derive(Message)]
#[rtype(result = "u32")]
struct Now;

impl Actor for Clock {
    type Context = Context<Self>;
}

impl Supervised for Clock {}

impl ArbiterService for Clock {
    fn start_service() -> Addr<Self> {
        Supervisor::start_in_arbiter(&Arbiter::current(), |_| Self)
    }
}

impl Handler<Now> for Clock {
    type Result = u32;

    fn handle(&mut self, _: Now, _: &mut Context<Self>) -> u32 {
        12
    }
}

#[simulated::test]
async fn a_scoped_bird_that_stops_itself_still_answers_and_its_service_outlives_it() {
    let flock = TestFlock::with(1, |nest| nest.species::<Kiosk>()).await;
    for id in 0..2 {
        assert_eq!(flock.nest(0).by_id::<Kiosk>(id).unwrap().send(Close).await, Ok(12));
    }
}

#[simulated::test(virtual_only)]
async fn an_idle_end_warns_of_a_dropped_timer() {
    let log = Warnings::install();
    let flock = TestFlock::with(1, |nest| nest.species::<Kiosk>().idle_after::<Kiosk>(WORK)).await;
    flock.nest(0).by_id::<Kiosk>(77).unwrap().remind().await.unwrap();
    log.wait_for("kiosk-77 has gone idle, and dropped futures").await;
}
