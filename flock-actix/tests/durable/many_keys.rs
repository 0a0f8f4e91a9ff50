//! A bird with many keys doesn't read the store before each new one, and still knows them all.

use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use flock_actix::{Hatch, Stored, species};
use futures_util::{StreamExt as _, stream};

use crate::bench::*;

/// More than a page of a listing.
const MANY: u64 = 1500;

#[derive(Hatch)]
struct Meter(Stored<u64>);

#[species("meter", id = u64)]
impl Meter {
    fn tick(&mut self) {
        *self.0.write() += 1;
    }

    fn ticks(&self) -> u64 {
        *self.0.read()
    }
}

/// Makes a call for each key, and returns how often the store was asked for receipts.
async fn reads_for(bench: &Bench, keys: Range<u64>, callers: usize) -> usize {
    let meter = bench.nest(0).by_id::<Meter>(1).unwrap();
    let before = bench.store.receipt_reads.load(SeqCst);
    // Descending, so that a new key lies in the part that a listing has passed.
    let call = async |key: u64| {
        meter.tick().once((9999 - key).to_string()).deadline(PATIENCE).await.unwrap()
    };
    stream::iter(keys).for_each_concurrent(callers, call).await;
    bench.store.receipt_reads.load(SeqCst) - before
}

async fn ticks(bench: &Bench) -> u64 {
    bench.nest(0).by_id::<Meter>(1).unwrap().ticks().await.unwrap()
}

async fn with_keys(count: u64) -> Bench {
    let bench = Bench::with(1, |nest| nest.species::<Meter>()).await;
    reads_for(&bench, 0..count, 64).await;
    bench
}

#[simulated::test]
async fn a_bird_that_has_collected_many_keys_reads_nothing_for_new_ones_and_counts_their_memory() {
    let bench = with_keys(MANY).await;
    assert_eq!(reads_for(&bench, MANY..MANY + 200, 1).await, 0);
    let bytes = bench.metric("flock_durable_bird_bytes").await;
    assert!((14e3..27e3).contains(&bytes), "{bytes}");
}

#[simulated::test]
async fn a_bird_that_wakes_with_many_keys_lists_them_once_it_is_busy_and_misses_none() {
    let mut bench = with_keys(MANY).await;
    bench.flock.restart_all().await;
    assert_eq!(reads_for(&bench, MANY..MANY + 10, 1).await, 10, "a few calls pay for no listing");
    let reads = reads_for(&bench, MANY + 10..MANY + 210, 1).await;
    assert!(reads < 70, "{reads}");
    assert_eq!(reads_for(&bench, MANY + 210..MANY + 310, 1).await, 0);
    reads_for(&bench, 0..MANY + 310, 64).await;
    assert_eq!(ticks(&bench).await, MANY + 310);
}

#[simulated::test]
async fn a_listing_misses_no_key_whose_commit_was_under_way() {
    let mut bench = with_keys(20).await;
    bench.flock.restart_all().await;
    bench.store.set(Commits::Wait);
    let meter = bench.nest(0).by_id::<Meter>(1).unwrap();
    let call = |key: u64| meter.tick().once(format!("late-{key}")).deadline(PATIENCE);
    let mut held = Vec::new();
    for key in 0..60 {
        held.push(actix::spawn(call(key).into_future()));
        // Gives each call a look-up of its own.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    bench.store.set(Commits::Pass);
    for (key, first) in (0..).zip(held) {
        first.await.unwrap().unwrap();
        call(key).await.unwrap();
    }
    assert_eq!(ticks(&bench).await, 80);
}

#[simulated::test]
async fn keys_take_at_most_a_quarter_of_the_budget_and_still_count_beyond_it() {
    let bench = Bench::with(1, |nest| nest.species::<Meter>().memory_bytes(12_000)).await;
    for _ in 0..2 {
        reads_for(&bench, 0..600, 64).await;
        assert!(bench.metric("flock_durable_bird_bytes").await < 7800.0);
    }
    assert_eq!(ticks(&bench).await, 600);
}
