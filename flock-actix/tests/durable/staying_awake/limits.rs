//! The limits on memory and on the registry, and which birds give way.

use std::time::Duration;

use tokio::time::sleep;

use crate::bench::*;
use crate::staying_awake::{Hoot, IDLE_TIME, hoot, owls};

/// Holds about a hundred owls.
const BUDGET: usize = 480_000;

async fn small_nest() -> Bench {
    Bench::with(1, |nest| owls(nest.memory_bytes(BUDGET))).await
}

#[simulated::test]
async fn a_scan_of_ten_times_the_birds_that_fit_keeps_to_the_budget_and_spares_the_busy_ones() {
    let bench = small_nest().await;
    let nest = bench.nest(0);
    for _ in 0..4 {
        hoot(nest, 0..30, Hoot::Look).await;
    }
    hoot(nest, 30..60, Hoot::Look).await;
    sleep(Duration::from_secs(1)).await;
    hoot(nest, 30..60, Hoot::Look).await;
    for first in (100..1100).step_by(10) {
        hoot(nest, first..first + 10, Hoot::Look).await;
        hoot(nest, first..first + 10, Hoot::Visit).await;
        assert!(nest.count().await < 140);
    }
    eventually(async || bench.metric("flock_durable_bird_bytes").await <= BUDGET as f64).await;
    let hatches = bench.diary.lines("hatch").len();
    hoot(nest, 0..60, Hoot::Look).await;
    assert_eq!(bench.diary.lines("hatch").len(), hatches);
}

#[simulated::test]
async fn birds_that_were_busy_make_room_for_those_that_are_busy_now() {
    let bench = small_nest().await;
    for _ in 0..4 {
        hoot(bench.nest(0), 0..100, Hoot::Look).await;
    }
    let mut hatches = 0;
    for _ in 0..10 {
        hatches = bench.diary.lines("hatch").len();
        hoot(bench.nest(0), 100..140, Hoot::Look).await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(bench.diary.lines("hatch").len(), hatches);
}

#[simulated::test]
async fn busy_birds_sleep_if_no_others_can() {
    let bench = small_nest().await;
    for _ in 0..4 {
        hoot(bench.nest(0), 0..50, Hoot::Look).await;
    }
    hoot(bench.nest(0), 50..130, Hoot::KeepAwake).await;
    eventually(async || bench.metric("flock_durable_bird_bytes").await <= BUDGET as f64).await;
}

#[simulated::test]
async fn the_registry_has_a_limit_however_many_nests_fill_their_budgets() {
    // These budgets hold 17 owls each.
    let bench = Bench::with(13, |nest| owls(nest).memory_bytes(100_000)).await;
    hoot(bench.nest(0), 0..400, Hoot::Look).await;
    assert!(bench.nest(0).count().await > 100_000 / 512);
    sleep(IDLE_TIME).await;
    let names = bench.nest(0).count().await;
    assert!((150..=100_000 / 512).contains(&names), "{names}");
}
