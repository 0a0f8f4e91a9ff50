//! Jobs that wait for a slot or a retry.

use std::time::Duration;

use flock_actix::testing::TestClock;

use crate::bench::{Bench, HOUR, SOON, eventually, is_held};
use crate::buyer::{Act, Buyer, BuyerCalls, Kind, Op, job};

/// A nest on which two jobs of the kind `Narrow` run, and two wait with their birds awake.
async fn crowded(clock: &TestClock) -> Bench {
    let clock = clock.clone();
    let bench =
        Bench::with_buyers(1, move |nest| nest.idle_after::<Buyer>(SOON).clock(&clock)).await;
    crowd(&bench).await;
    bench
}

async fn crowd(bench: &Bench) {
    for id in 1..=4 {
        bench.tell(id, [job(Kind::Narrow, "narrow", [Act::Wait]), Op::StayAwake]).await;
    }
}

#[simulated::test]
async fn jobs_beyond_the_limit_wait_in_the_store_hold_up_no_other_type_and_all_finish() {
    let bench = crowded(&TestClock::default()).await;
    bench.tell(0, [job(Kind::Usual, "pauses", [Act::RetryAfter(HOUR)])]).await;
    for id in 5..=40 {
        bench.tell(id, [job(Kind::Narrow, "narrow", [Act::Wait])]).await;
    }
    eventually(async || bench.nest(0).count().await == 4).await;
    bench.store.loaded.lock().unwrap().clear();
    // Each of these reminders is found by a later search than the one before.
    for count in 1..=3 {
        bench.tell(30, [Op::Remind(5 * SOON)]).await;
        bench.diary.has("reminded", count).await;
    }
    let loaded = bench.store.loaded.lock().unwrap().clone();
    assert!(
        !loaded.iter().any(|name| ["buyer-0", "buyer-5"].contains(&name.as_str())),
        "{loaded:?}"
    );
    bench.tell(50, [job(Kind::Usual, "usual", [Act::Succeed])]).await;
    bench.diary.has("offer usual", 1).await;
    assert_eq!(bench.runs("narrow"), 2);
    bench.diary.note("go narrow");
    bench.diary.has("offer narrow", 40).await;
    assert_eq!(bench.runs("narrow"), 40);
}

#[simulated::test]
async fn a_sleeping_bird_that_waits_for_two_types_does_not_wait_for_ever_for_the_first() {
    let clock = TestClock::default();
    let bench = crowded(&clock).await;
    bench.tell(5, [job(Kind::Single, "first", [Act::Wait])]).await;
    bench
        .tell(6, [job(Kind::Narrow, "a", [Act::Succeed]), job(Kind::Single, "b", [Act::Succeed])])
        .await;
    eventually(async || bench.nest(0).count().await == 5).await;
    bench.diary.note("go first");
    // `advance` would wait for the jobs that run.
    clock.set_ahead(Duration::from_secs(301));
    bench.diary.has("offer b", 1).await;
    assert_eq!(bench.runs("a"), 0);
}

#[simulated::test]
async fn a_drained_nest_wakes_no_bird_for_its_free_slots() {
    let bench = Bench::with_buyers(2, |nest| nest.idle_after::<Buyer>(SOON)).await;
    bench.nest(1).set_weight(0).await.unwrap();
    eventually(async || bench.nest(0).nests().await.iter().any(|nest| nest.weight == 0)).await;
    crowd(&bench).await;
    for id in 5..=40 {
        bench.tell(id, [job(Kind::Narrow, "narrow", [Act::Wait])]).await;
    }
    eventually(async || bench.nest(0).count().await == 4).await;
    bench.store.loaded.lock().unwrap().clear();
    for count in 1..=8 {
        bench.tell(0, [Op::Remind(5 * SOON)]).await;
        bench.diary.has("reminded", count).await;
    }
    let mut loaded = bench.store.loaded.lock().unwrap().clone();
    // The nest reads the rows of its last 16 commits anyway, to notice a store that has gone back.
    loaded.retain(|name| (5..=20).any(|id| name.as_str() == format!("buyer-{id}")));
    assert_eq!(loaded, []);
    bench.diary.note("go narrow");
    bench.diary.has("offer narrow", 40).await;
}

#[simulated::test]
async fn a_bird_whose_actor_waits_keeps_no_slot_from_the_others() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    bench.tell(1, [job(Kind::Single, "first", [Act::Wait])]).await;
    bench.tell(2, [job(Kind::Single, "dozes", [Act::Succeed])]).await;
    bench.tell(2, [Op::Doze]).await;
    bench.tell(3, [job(Kind::Single, "last", [Act::Succeed])]).await;
    bench.diary.note("go first");
    bench.diary.has("offer last", 1).await;
}

#[simulated::test]
async fn a_bird_with_a_full_list_runs_each_job_once() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    let kinds = [Kind::Usual, Kind::Narrow, Kind::Once, Kind::Single];
    let step = |n: usize| job(kinds[n % 4], "a", [Act::Succeed]);
    bench.tell::<64>(1, std::array::from_fn(|n| step(n).then(step(n + 1)))).await;
    bench.diary.has("offer a", 128).await;
    assert!(
        bench.taken::<128>(1).await.iter().all(|done| done.result.is_ok() && done.attempts == 1)
    );
}

#[simulated::test]
async fn a_bird_whose_row_is_locked_keeps_no_slot_from_other_birds() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    *bench.store.locked.lock().unwrap() = Some("buyer-1");
    let many = vec![job(Kind::Narrow, "locked", [Act::Succeed]); 8];
    let stuck = tokio::spawn(bench.buyer(1).apply(many).deadline(HOUR).into_future());
    eventually(async || bench.problems().contains("its row is locked")).await;
    bench.tell(2, [0, 1].map(|_| job(Kind::Narrow, "free", [Act::Wait]))).await;
    bench.diary.has("run free", 2).await;
    *bench.store.locked.lock().unwrap() = None;
    stuck.await.unwrap().unwrap().unwrap();
    assert!(is_held(&mut Box::pin(bench.diary.has("run locked", 1))).await);
    bench.diary.note("go free");
    assert!(bench.taken::<8>(1).await.iter().all(|done| done.attempts == 1 && done.result.is_ok()));
}

#[simulated::test]
async fn a_job_that_waits_long_for_a_slot_is_shown_also_while_its_bird_sleeps() {
    let bench = Bench::with_buyers(1, |nest| nest.idle_after::<Buyer>(SOON)).await;
    for id in 1..=5 {
        bench.tell(id, [job(Kind::Single, "single", [Act::Wait])]).await;
    }
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert_eq!(bench.problems(), "");
    eventually(async || bench.problems().contains("wait long to begin in 4 birds")).await;
    let problems = bench.problems();
    assert!(problems.contains("the job single of buyer-2 has waited 3"), "{problems}");
    assert!(problems.contains("for a slot"), "{problems}");
    bench.diary.note("go single");
    eventually(async || bench.problems().is_empty()).await;
}

#[simulated::test]
async fn a_store_that_is_slow_for_all_birds_lets_no_more_attempts_begin_than_there_are_slots() {
    let mut bench = Bench::with_buyers(1, |nest| nest).await;
    bench.store.memory.set_delay(Duration::from_millis(700));
    let tell = |id| bench.tell(id, [job(Kind::Single, "single", [Act::Wait])]);
    futures_util::future::join_all((1..=4).map(tell)).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    bench.store.memory.set_delay(Duration::ZERO);
    bench.flock.restart_all().await;
    bench.diary.note("go single");
    let mut attempts = 0;
    for id in 1..=4 {
        attempts += bench.taken::<1>(id).await[0].attempts;
    }
    // The death has cut one attempt off.
    assert_eq!(attempts, 5);
}

#[simulated::test]
async fn a_paused_type_holds_up_no_other_type_of_a_sleeping_bird() {
    for is_paused_first in [true, false] {
        let bench = crowded(&TestClock::default()).await;
        bench.store.set_paused("Narrow", is_paused_first).await;
        for id in 5..=7 {
            bench.tell(id, [job(Kind::Single, "first", [Act::Wait]), Op::StayAwake]).await;
        }
        let both = [job(Kind::Narrow, "a", [Act::Succeed]), job(Kind::Single, "b", [Act::Succeed])];
        bench.tell(8, both).await;
        eventually(async || bench.nest(0).count().await == 7).await;
        bench.store.set_paused("Narrow", true).await;
        eventually(async || bench.nest(0).count().await == 7).await;
        bench.diary.note("go narrow");
        bench.diary.note("go first");
        bench.diary.has("offer b", 1).await;
        assert_eq!(bench.runs("a"), 0);
        bench.store.set_paused("Narrow", false).await;
        bench.diary.has("offer a", 1).await;
    }
}
