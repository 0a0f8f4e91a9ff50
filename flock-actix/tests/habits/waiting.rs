//! How long a move waits for a bird's work, and what its callers notice.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::in_memory::Migrate;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Builder};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::actors::*;
use super::trial::*;
use crate::common::*;

#[derive(Clone, Hatch, Serialize, Deserialize, Migrate)]
struct Poll(#[hatch(default)] u32);

#[species("poll", id = u64, in_memory)]
impl Poll {
    pub(crate) fn vote_and_wait_for_ever(&mut self, ctx: &mut Context<Self>) -> u32 {
        ctx.spawn(std::future::pending().into_actor(self));
        self.0 += 1;
        self.0
    }

    pub(crate) fn vote_later(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        ctx.run_later(delay, |poll, _| poll.0 += 1);
    }

    /// As a session would, which keeps the address for good.
    pub(crate) fn hand_out_address(&mut self, ctx: &mut Context<Self>) {
        let address = ctx.address();
        tokio::spawn(async move {
            sleep(HOUR).await;
            drop(address);
        });
    }

    pub(crate) fn votes(&self) -> u32 {
        self.0
    }
}

async fn poll_on_first() -> (TestFlock, BirdRef<Poll>) {
    let flock = two_nests::<Poll>(&World::new(), |nest| nest).await;
    let poll = flock.nest(1).bird::<Poll>(&name_on_first::<Poll>(&flock, "poll")).unwrap();
    (flock, poll)
}

/// Calls ten times a second, and returns the longest wait for an answer.
async fn slowest_call(poll: &BirdRef<Poll>, seconds: u32) -> Duration {
    let calls = (0..10 * seconds).map(async |n| {
        sleep(TICK * n).await;
        let begun = Instant::now();
        poll.votes().await.unwrap();
        begun.elapsed()
    });
    join_all(calls).await.into_iter().max().unwrap()
}

#[simulated::test(virtual_only)]
async fn a_bird_answers_at_once_while_its_move_waits_for_a_long_timer() {
    let (flock, poll) = poll_on_first().await;
    poll.vote_later(10 * WORK).await.unwrap();
    let (slowest, took) = tokio::join!(slowest_call(&poll, 12), move_away(&flock, 1));
    assert!(slowest < WORK / 2 && took < 11 * WORK, "{slowest:?}, {took:?}");
    assert_eq!((poll.votes().await, has_lost_work(&flock, 0)), (Ok(1), false));
}

#[simulated::test(virtual_only)]
async fn a_bird_whose_work_is_done_moves_at_once() {
    let (flock, poll) = poll_on_first().await;
    poll.vote_later(TICK).await.unwrap();
    sleep(2 * TICK).await;
    let took = move_away(&flock, 1).await;
    assert!(took < 2 * TICK, "{took:?}");
}

#[simulated::test(virtual_only)]
async fn a_bird_with_steady_calls_and_an_endless_future_moves_without_failing_one() {
    let (flock, poll) = poll_on_first().await;
    poll.vote_and_wait_for_ever().await.unwrap();
    let (slowest, took) = tokio::join!(slowest_call(&poll, 17), move_away(&flock, 1));
    assert!(slowest < 4 * WORK && (15 * WORK..16 * WORK).contains(&took), "{slowest:?}, {took:?}");
    assert_eq!((poll.votes().await, has_lost_work(&flock, 0)), (Ok(1), true));
}

#[simulated::test(virtual_only)]
async fn a_bird_that_gets_orders_all_the_time_moves_without_a_lost_order_or_a_failed_call() {
    for habit in [Habit::FollowUp, Habit::TickSpawns, Habit::TaskInHandler] {
        let world = World::new();
        let flock = two_nests::<Clerk<false>>(&world, |nest| nest).await;
        let clerk = start_on_first::<Clerk<false>>(&flock, "busy-clerk", habit).await;
        let calls = (0..170).map(async |n| {
            sleep(TICK * n).await;
            clerk.send(Order).await
        });
        let moves = async {
            sleep(WORK).await;
            move_away(&flock, 1).await
        };
        let (answers, took) = tokio::join!(join_all(calls), moves);
        sleep(3 * WORK).await;
        assert_eq!((answers, world.done.load(SeqCst)), (vec![Ok(()); 170], 170), "{habit:?}");
        assert!(took < 15 * WORK && !has_lost_work(&flock, 0), "{habit:?}: {took:?}");
    }
}

#[simulated::test(virtual_only)]
async fn a_leave_waits_five_seconds_for_a_held_address_and_longer_for_a_timer() {
    Warnings::install();
    for (timer, wait) in [(Duration::ZERO, 5 * WORK), (10 * WORK, 14 * WORK)] {
        let (flock, poll) = poll_on_first().await;
        poll.hand_out_address().await.unwrap();
        poll.vote_later(timer).await.unwrap();
        let begun = Instant::now();
        flock.nest(0).leave().await.unwrap();
        assert!((wait - WORK / 2..wait + WORK).contains(&begun.elapsed()), "{:?}", begun.elapsed());
        assert_eq!(poll.votes().await, Ok(1));
        assert!(warnings_about("poll-").pop().unwrap().contains("others hold its `ctx.address()`"));
    }
}

#[simulated::test(virtual_only)]
async fn a_stop_ends_the_wait_of_a_move() {
    let (flock, poll) = poll_on_first().await;
    poll.vote_and_wait_for_ever().await.unwrap();
    flock.nest(0).set_weight(0).await.unwrap();
    sleep(WORK).await;
    let begun = Instant::now();
    flock.nest(1).stop(poll.name().as_str()).await.unwrap();
    assert!(begun.elapsed() < WORK && !has_lost_work(&flock, 0), "{:?}", begun.elapsed());
}

#[simulated::test(virtual_only)]
async fn a_move_waits_only_for_the_cast_in_progress() {
    let world = World::new();
    let flock = two_nests::<Clerk<false>>(&world, |nest| nest).await;
    let clerk = start_on_first::<Clerk<false>>(&flock, "slow-clerk", Habit::SlowHandler).await;
    (0..100).for_each(|_| clerk.do_send(Order));
    sleep(TICK).await;
    let took = move_away(&flock, 1).await;
    assert!(took < WORK && !has_lost_work(&flock, 0), "{took:?}");
}

#[simulated::test(virtual_only)]
async fn short_work_may_outlast_the_first_half_of_a_leave() {
    let flock = two_nests::<Poll>(&World::new(), |nest| nest.leave_timeout(4 * WORK)).await;
    let poll = flock.nest(1).bird::<Poll>(&name_on_first::<Poll>(&flock, "poll")).unwrap();
    poll.vote_later(5 * WORK / 2).await.unwrap();
    flock.nest(0).leave().await.unwrap();
    assert_eq!(poll.votes().await, Ok(1));
}

#[simulated::test(virtual_only)]
async fn a_bird_whose_thread_misses_the_start_of_the_last_pause_still_gets_all_of_it() {
    for leaves in [false, true] {
        let (flock, poll) = poll_on_first().await;
        poll.vote_later(17 * WORK).await.unwrap();
        let moves = async {
            if leaves {
                flock.nest(0).leave().await.unwrap();
            } else {
                move_away(&flock, 1).await;
            }
        };
        // The pause is due from 11.25 s to 15 s. Nothing runs in that time.
        let stall = async {
            sleep(11 * WORK).await;
            tokio::time::advance(9 * WORK / 2).await;
        };
        tokio::join!(moves, stall);
        assert_eq!(poll.votes().await, Ok(1), "leaves: {leaves}");
    }
}

/// Takes half a second to save, so that many diaries move in turns. A few write a last line just after they learn of their end.
#[derive(Clone, Hatch, Serialize, Deserialize, Migrate)]
struct Diary {
    #[hatch(id)]
    id: u64,
    #[hatch(default)]
    lines: u32,
}

#[species("diary", id = u64, in_memory)]
impl Diary {
    fn will_end(&mut self, _: Ending, ctx: &mut Context<Self>) {
        if self.id.is_multiple_of(100) {
            ctx.run_later(TICK, |diary, _| diary.lines += 1);
        }
    }

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async {
            sleep(WORK / 2).await;
            Ok(())
        })
    }

    pub(crate) fn lines(&self) -> u32 {
        self.lines
    }
}

#[simulated::test(virtual_only)]
async fn birds_whose_turn_comes_after_the_leave_timeout_still_finish_short_work() {
    let timeout = 4 * WORK;
    let describe = move |nest: Builder| nest.species::<Diary>().leave_timeout(timeout);
    let flock = TestFlock::with(2, describe).await;
    flock.nest(1).set_weight(0).await.unwrap();
    flock.agree().await;
    let diaries: Vec<_> = (0..3_000).map(|id| flock.nest(1).by_id::<Diary>(id).unwrap()).collect();
    let lines = async || {
        let mut sum = 0;
        for diaries in diaries.chunks(500) {
            let lines = join_all(diaries.iter().map(|diary| diary.lines())).await;
            sum += lines.into_iter().map(Result::unwrap).sum::<u32>();
        }
        sum
    };
    assert_eq!(lines().await, 0);
    flock.nest(1).set_weight(1).await.unwrap();
    let have_weights = async || flock.nest(0).nests().await.iter().all(|nest| nest.weight == 1);
    wait_until("the first nest knows where its birds can go", have_weights).await;
    let begun = Instant::now();
    assert_eq!(flock.nest(0).leave().await.unwrap().left_behind, []);
    assert!(begun.elapsed() > timeout, "{:?}", begun.elapsed());
    assert_eq!(lines().await, 30);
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
        let votes = join_all(polls.iter().map(|poll| poll.vote_and_wait_for_ever())).await;
        assert!(votes.iter().all(Result::is_ok));
    }
    flock.nest(1).set_weight(1).await.unwrap();
    assert_eq!(flock.nest(0).leave().await.unwrap().left_behind, []);
    for polls in polls.chunks(500) {
        let votes = join_all(polls.iter().map(|poll| poll.votes())).await;
        assert!(votes.iter().all(|votes| *votes == Ok(1)));
    }
    let warnings = warnings_about("poll-");
    assert!((1..=10).contains(&warnings.len()), "{warnings:#?}");
}

#[simulated::test(virtual_only)]
async fn a_leave_that_has_less_time_than_its_birds_would_wait_keeps_all_state() {
    leave_with_endless_futures(600, |nest| nest.leave_timeout(Duration::from_secs(4))).await;
}

#[simulated::test(virtual_only)]
#[ignore = "long: moves 10,000 birds"]
async fn a_leave_of_ten_thousand_birds_whose_futures_never_end_keeps_all_state() {
    leave_with_endless_futures(10_000, |nest| nest).await;
}
