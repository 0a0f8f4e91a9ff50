//! Jobs that wait for a slot or a retry.

use std::time::Duration;

use flock_actix::testing::TestClock;

use crate::bench::{Bench, HOUR, SOON, eventually};
use crate::buyer::{Act, Buyer, Kind, Op, job};

/// A nest on which two jobs of the kind `Narrow` run, and two wait with their birds awake.
async fn crowded(clock: &TestClock) -> Bench {
    let clock = clock.clone();
    let bench =
        Bench::with_buyers(1, move |nest| nest.idle_after::<Buyer>(SOON).clock(&clock)).await;
    for id in 1..=4 {
        bench.tell(id, [job(Kind::Narrow, "narrow", [Act::Wait]), Op::StayAwake]).await;
    }
    bench
}

#[actix::test]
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
    assert!(!loaded.iter().any(|it| ["buyer-0", "buyer-5"].contains(&it.as_str())), "{loaded:?}");
    bench.tell(50, [job(Kind::Usual, "usual", [Act::Succeed])]).await;
    bench.diary.has("offer usual", 1).await;
    assert_eq!(bench.runs("narrow"), 2);
    bench.diary.note("go narrow");
    bench.diary.has("offer narrow", 40).await;
    assert_eq!(bench.runs("narrow"), 40);
}

#[actix::test]
async fn a_sleeping_bird_that_waits_for_two_types_does_not_wait_for_ever_for_the_first() {
    let clock = TestClock::default();
    let bench = crowded(&clock).await;
    bench.tell(5, [job(Kind::Single, "before", [Act::Wait])]).await;
    bench
        .tell(6, [job(Kind::Narrow, "a", [Act::Succeed]), job(Kind::Single, "b", [Act::Succeed])])
        .await;
    eventually(async || bench.nest(0).count().await == 5).await;
    bench.diary.note("go before");
    // `advance` would wait for the jobs that run.
    clock.set_ahead(Duration::from_secs(301));
    bench.diary.has("offer b", 1).await;
    assert_eq!(bench.runs("a"), 0);
}
