//! `set_mailbox_capacity` raises a bird's mailbox.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::OnDemand;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::common::*;

struct Index {
    capacity: usize,
    next: u64,
}

/// Counts only if it comes in order. The text is ballast.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Item(u64, String);

/// Keeps the bird busy for this many seconds, and returns its count.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Load(u64);

bird!(Index as "index" { Item, Load, Boom });

impl Bird for Index {
    type Args = usize;

    async fn hatch(capacity: usize, _: &Hatching) -> anyhow::Result<Self> {
        sleep(Duration::from_millis(500)).await;
        Ok(Self { capacity, next: 0 })
    }
}

impl OnDemand for Index {
    fn args(_: &str) -> Option<usize> {
        Some(10_000)
    }
}

impl Actor for Index {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(self.capacity);
    }
}

impl Handler<Item> for Index {
    type Result = ();
    fn handle(&mut self, item: Item, _: &mut Context<Self>) {
        self.next += u64::from(item.0 == self.next);
    }
}

impl Handler<Load> for Index {
    type Result = u64;
    fn handle(&mut self, Load(seconds): Load, ctx: &mut Context<Self>) -> u64 {
        ctx.wait(sleep(Duration::from_secs(seconds)).into_actor(self));
        self.next
    }
}

impl Handler<Boom> for Index {
    type Result = ();
    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom")
    }
}

async fn indexes() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Index>()).await
}

fn burst(bird: &BirdRef<Index>, ballast: usize) {
    (0..5000).for_each(|n| bird.do_send(Item(n, "x".repeat(ballast))));
}

async fn count(bird: &BirdRef<Index>) -> u64 {
    bird.send(Load(0)).deadline(PATIENCE).wait_when_full().await.unwrap()
}

#[simulated::test(virtual_only)]
async fn a_mailbox_holds_the_larger_capacity_for_casts_from_any_nest() {
    let flock = indexes().await;
    // Ten seconds are longer than the usual deadline of a cast.
    for (capacity, seconds, held) in [(4, 2, 1024), (3000, 10, 3000), (0, 10, 5000)] {
        for nest in flock.nests() {
            let (name, bird) = start_on::<Index>(&flock, 0, || capacity).await;
            bird.send(Load(seconds)).await.unwrap();
            burst(&nest.bird(&name).unwrap(), 0);
            sleep(Duration::from_secs(1)).await;
            assert_eq!(count(&bird).await, held);
        }
    }
}

#[simulated::test]
async fn a_burst_that_starts_its_bird_arrives_whole() {
    let flock = indexes().await;
    for name in names("index", 4) {
        let bird = flock.nest(0).bird(&name).unwrap();
        burst(&bird, 0);
        assert_eq!(count(&bird).await, 5000);
    }
}

#[simulated::test]
async fn a_mailbox_stays_raised_through_a_crash() {
    let flock = indexes().await;
    let (_, bird) = start_on::<Index>(&flock, 0, || 5000).await;
    bird.send(Boom).await.unwrap_err();
    burst(&bird, 0);
    assert_eq!(count(&bird).await, 5000);
}

#[simulated::test(virtual_only)]
async fn a_full_mailbox_follows_its_bird() {
    let log = Warnings::install();
    let flock = indexes().await;
    let (name, bird) = start_on::<Index>(&flock, 0, || 5000).await;
    bird.send(Load(100)).await.unwrap();
    // More than the buffer of a link.
    burst(&bird, 2000);
    flock.nest(0).leave().await.unwrap();
    assert_eq!(count(&flock.nest(1).bird(&name).unwrap()).await, 5000);
    assert!(!log.lines_of_this_thread().iter().any(|line| line.contains("raised mailbox")));
}

/// The peer dials the leaver again, because that is its seed, and gets no heartbeats from it.
#[simulated::test(virtual_only)]
#[ignore = "long: sends 400 MB"]
async fn a_mailbox_follows_its_bird_even_if_that_takes_seconds() {
    let flock = TestFlock::with(2, |nest| nest.species::<Index>().inbox_bytes(1 << 30)).await;
    let (name, bird) = start_on::<Index>(&flock, 0, || 5000).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 80_000);
    flock.nest(0).leave().await.unwrap();
    assert_eq!(count(&flock.nest(1).bird(&name).unwrap()).await, 5000);
}

#[simulated::test(virtual_only)]
async fn small_casts_in_a_raised_mailbox_count_towards_the_bytes_of_the_nest() {
    let flock = TestFlock::with(2, |nest| nest.species::<Index>().inbox_bytes(10_000)).await;
    let (name, bird) = start_on::<Index>(&flock, 0, || 5000).await;
    bird.send(Load(2)).await.unwrap();
    burst(&flock.nest(1).bird(&name).unwrap(), 0);
    sleep(Duration::from_secs(1)).await;
    let held = count(&bird).await;
    assert!((1025..3000).contains(&held), "{held}");
    assert_eq!(flock.nest(0).counters().await.lost_casts, 5000 - held);
}

#[simulated::test(virtual_only)]
async fn the_last_nest_reports_the_casts_that_it_leaves_unhandled() {
    let log = Warnings::install();
    let flock = TestFlock::with(1, |nest| nest.species::<Index>()).await;
    let (_, bird) = start_on::<Index>(&flock, 0, || 5000).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 0);
    flock.nest(0).leave().await.unwrap();
    log.wait_for("5000 casts were dropped while this nest left").await;
}
