//! Rates through deploys, restarts and deaths.

use std::time::Duration;

use flock_actix::testing::TestClock;
use tokio::time::sleep;

use crate::bench::{Bench, HOUR};
use crate::jobs::assistant::{Act, Assistant, MINUTE, Policy, SUCCEED};

const MOMENT: Duration = Duration::from_secs(3);

#[simulated::test]
async fn rolling_deploys_neither_renew_a_rate_nor_take_its_burst() {
    let mut bench = Bench::with_assistants(2).await;
    for id in 0..10 {
        bench.request(id, Policy::Hourly, "busy", SUCCEED).await;
    }
    bench.request(10, Policy::Hourly, "calm", SUCCEED).await;
    for old in 0..4 {
        bench.flock.start_nest(&format!("new-{old}")).await;
        bench.nest(old).leave().await.unwrap();
        bench.flock.kill(old).await;
        sleep(MOMENT).await;
    }
    for id in 11..=14 {
        bench.request(id, Policy::Hourly, "calm", SUCCEED).await;
    }
    sleep(MOMENT).await;
    assert_eq!([bench.starts("busy").len(), bench.starts("calm").len()], [3, 3]);
    bench.flock.advance(HOUR).await;
    assert_eq!([bench.starts("busy").len(), bench.starts("calm").len()], [6, 5]);
}

#[simulated::test]
async fn a_lone_nest_that_leaves_right_after_an_attempt_keeps_the_rate_of_the_flock() {
    let mut bench = Bench::with_assistants(1).await;
    for nest in 0..4 {
        for id in 0..4 {
            bench.request(4 * nest as u64 + id, Policy::Paced, "", SUCCEED).await;
            bench.flock.advance(Duration::ZERO).await;
        }
        bench.nest(nest).leave().await.unwrap();
        bench.flock.kill(nest).await;
        bench.flock.start_nest("nest-0").await;
    }
    sleep(MOMENT).await;
    assert_eq!(bench.starts("").len(), 10);
    bench.flock.advance(MINUTE).await;
    assert_eq!(bench.starts("").len(), 16);
}

#[simulated::test]
async fn a_rate_holds_if_the_next_slot_allocators_clock_is_ahead() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let mut bench = Bench::with(1, move |nest| nest.species::<Assistant>().clock(&shared)).await;
    for id in 0..16 {
        bench.request(id, Policy::Paced, "", SUCCEED).await;
    }
    sleep(MOMENT).await;
    bench.nest(0).leave().await.unwrap();
    bench.flock.kill(0).await;
    clock.set_ahead(2 * MINUTE);
    bench.flock.start_nest("nest-0").await;
    bench.request(16, Policy::Paced, "", SUCCEED).await;
    sleep(MOMENT).await;
    assert_eq!(bench.starts("").len(), 10);
    bench.flock.advance(MINUTE).await;
    assert_eq!(bench.starts("").len(), 17);
}

#[simulated::test]
async fn a_rate_outlasts_the_death_of_all_nests() {
    let mut bench = Bench::with_assistants(2).await;
    for id in 0..6 {
        bench.request(id, Policy::Hourly, "a", SUCCEED).await;
        sleep(MOMENT).await;
        bench.flock.restart_all().await;
    }
    assert_eq!(bench.starts("a").len(), 3);
}

#[simulated::test]
async fn a_slot_allocator_that_cannot_read_the_earlier_starts_spreads_the_rate() {
    let bench = Bench::with_assistants(1).await;
    bench.store.note(b"rHourly\0later", b"\x03a later format").await;
    for id in 0..3 {
        bench.request(id, Policy::Hourly, "a", SUCCEED).await;
    }
    bench.flock.advance(30 * MINUTE).await;
    assert_eq!(bench.starts("a").len(), 2);
}

#[simulated::test]
async fn a_job_that_has_waited_a_day_for_its_rate_can_still_be_put_off() {
    let bench = Bench::with_assistants(1).await;
    for id in 0..30 {
        bench.request(id % 3, Policy::Hourly, "a", Act::NotNow(2)).await;
    }
    bench.flock.advance(40 * HOUR).await;
    assert_eq!(bench.starts("a").len(), 90);
}

#[simulated::test]
async fn a_new_slot_allocator_waits_for_a_store_that_is_away() {
    for dying in 0..2 {
        let mut bench = Bench::with_assistants(2).await;
        for id in 0..12 {
            bench.request(id, Policy::Hourly, "a", SUCCEED).await;
        }
        sleep(MOMENT).await;
        bench.store.memory.set_away(true);
        bench.flock.kill(dying).await;
        sleep(5 * MOMENT).await;
        bench.store.memory.set_away(false);
        bench.flock.advance(MINUTE).await;
        assert_eq!(bench.starts("a").len(), 3);
    }
}
