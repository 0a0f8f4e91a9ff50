//! Casts wait for their bird, and keep their order: through a burst, a crash, a failed hatch, moves, a pause and an end.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{Ending, OnDemand};
use flock_actix::testing::TestFlock;
use flock_actix::watching::Problem;
use flock_actix::{Bird, BirdRef, Builder, Cast, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::time::sleep;

use crate::common::*;

/// For each bird, how many items have come in order, and how often it has tried to hatch.
#[derive(Clone, Default)]
struct Shelves(Arc<Mutex<BTreeMap<String, (u64, u32)>>>);

impl Shelves {
    fn with<R>(&self, name: &str, change: impl FnOnce(&mut (u64, u32)) -> R) -> R {
        change(self.0.lock().unwrap().entry(name.into()).or_default())
    }

    fn count(&self, name: &str) -> u64 {
        self.with(name, |shelf| shelf.0)
    }
}

struct Index {
    name: String,
    shelves: Shelves,
    /// The bird that gets an item with this number when this one ends.
    heir: Option<(BirdRef<Self>, u64)>,
}

/// Counts only if it comes in order. The bytes are ballast.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Item(u64, ByteBuf);

/// Passes items with these numbers on to another bird.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Pass(std::ops::Range<u64>, usize, BirdRef<Index>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Bequeath(BirdRef<Index>, u64);

/// Keeps the bird busy for this many seconds, and returns its count.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Load(u64);

bird!(Index as "index" { Item, Pass, Bequeath, Load, Boom });

impl Bird for Index {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let (name, shelves) = (bird.name().to_string(), bird.data::<Shelves>()?.clone());
        let attempt = shelves.with(&name, |shelf| {
            shelf.1 += 1;
            shelf.1
        });
        anyhow::ensure!(!name.starts_with("flaky") || attempt > 2, "the connection was closed");
        sleep(Duration::from_millis(50)).await;
        Ok(Self { name, shelves, heir: None })
    }

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        self.heir.take().inspect(|(heir, number)| heir.do_send(item(*number, 0)));
        Box::pin(async { Ok(()) })
    }
}

impl OnDemand for Index {
    fn args(_: &str) -> Option<()> {
        Some(())
    }
}

impl Actor for Index {
    type Context = Context<Self>;
}

impl Handler<Item> for Index {
    type Result = ();
    fn handle(&mut self, item: Item, _: &mut Context<Self>) {
        self.shelves.with(&self.name, |(next, _)| *next += u64::from(item.0 == *next));
    }
}

impl Handler<Pass> for Index {
    type Result = ();
    fn handle(&mut self, Pass(numbers, ballast, to): Pass, _: &mut Context<Self>) {
        numbers.for_each(|number| to.do_send(item(number, ballast)));
    }
}

impl Handler<Bequeath> for Index {
    type Result = ();
    fn handle(&mut self, Bequeath(heir, number): Bequeath, _: &mut Context<Self>) {
        self.heir = Some((heir, number));
    }
}

impl Handler<Load> for Index {
    type Result = u64;
    fn handle(&mut self, Load(seconds): Load, ctx: &mut Context<Self>) -> u64 {
        ctx.wait(sleep(Duration::from_secs(seconds)).into_actor(self));
        self.shelves.count(&self.name)
    }
}

impl Handler<Boom> for Index {
    type Result = ();
    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom")
    }
}

async fn indexes(nests: usize) -> (TestFlock, Shelves) {
    indexes_with(nests, |nest| nest).await
}

async fn indexes_with(nests: usize, describe: fn(Builder) -> Builder) -> (TestFlock, Shelves) {
    let shelves = Shelves::default();
    let shared = shelves.clone();
    let describe = move |nest: Builder| describe(nest.species::<Index>().data(shared.clone()));
    (TestFlock::with(nests, describe).await, shelves)
}

/// Starts a bird on the nest `home`. Returns the reference of the nest `sender`.
async fn index_on(flock: &TestFlock, home: usize, sender: usize) -> BirdRef<Index> {
    flock.nest(sender).bird(&start_on::<Index>(flock, home, || ()).await.0).unwrap()
}

fn item(number: u64, ballast: usize) -> Item {
    Item(number, ByteBuf::from(vec![7; ballast]))
}

fn burst(bird: &BirdRef<Index>, ballast: usize) {
    (0..5000).for_each(|number| bird.do_send(item(number, ballast)));
}

async fn count(bird: &BirdRef<Index>) -> u64 {
    bird.send(Load(0)).deadline(PATIENCE).wait_when_full().await.unwrap()
}

#[simulated::test(virtual_only)]
async fn a_busy_bird_gets_a_whole_burst_from_any_nest() {
    let (flock, _) = indexes(2).await;
    for sender in 0..2 {
        let bird = index_on(&flock, 0, sender).await;
        // That is longer than the deadline of a call.
        bird.send(Load(10)).await.unwrap();
        burst(&bird, 0);
        assert_eq!(count(&bird).await, 5000);
    }
}

#[simulated::test(virtual_only)]
#[ignore = "long: sends two million casts"]
async fn a_mailbox_holds_a_million_small_casts() {
    let (flock, _) = indexes(2).await;
    for sender in 0..2 {
        let bird = index_on(&flock, 0, sender).await;
        bird.send(Load(20)).await.unwrap();
        (0..1_000_000).for_each(|number| bird.do_send(item(number, 0)));
        assert_eq!(bird.send(Load(0)).deadline(HOUR).await, Ok(1_000_000));
    }
}

#[simulated::test]
async fn twenty_large_calls_at_once_are_all_answered() {
    let (flock, _) = indexes(2).await;
    let bird = index_on(&flock, 0, 1).await;
    let calls = (0..20).map(|number| bird.send(item(number, 1 << 20)).deadline(PATIENCE).at_once());
    for call in calls.collect::<Vec<_>>() {
        assert_eq!(call.await, Ok(()));
    }
    assert_eq!(count(&bird).await, 20);
}

#[simulated::test]
async fn a_burst_that_starts_its_bird_arrives_whole_even_if_the_first_hatches_fail() {
    let (flock, shelves) = indexes(2).await;
    for name in names("index", 2).into_iter().chain(names("flaky", 4)) {
        burst(&flock.nest(0).bird(&name).unwrap(), 0);
        wait_until("all are handled", async || shelves.count(&name) == 5000).await;
    }
}

#[simulated::test]
async fn a_burst_waits_through_a_crash() {
    let (flock, _) = indexes(2).await;
    let bird = index_on(&flock, 0, 0).await;
    bird.send(Boom).await.unwrap_err();
    burst(&bird, 0);
    assert_eq!(count(&bird).await, 5000);
}

#[simulated::test(virtual_only)]
async fn a_long_mailbox_follows_its_bird_before_later_casts() {
    let (flock, _) = indexes(3).await;
    let bird = index_on(&flock, 0, 2).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 2000);
    let mut leave = std::pin::pin!(flock.nest(0).leave());
    let mut sent = 5000;
    while tokio::time::timeout(Duration::from_millis(1), &mut leave).await.is_err() {
        bird.do_send(item(sent, 0));
        sent += 1;
    }
    assert_eq!(count(&bird).await, sent);
}

/// The peer dials the leaver again, because that is its seed, and gets no heartbeats from it.
#[simulated::test(virtual_only)]
#[ignore = "long: sends 400 MB"]
async fn a_mailbox_follows_its_bird_even_if_that_takes_seconds() {
    let (flock, _) = indexes_with(2, |nest| nest.inbox_bytes(1 << 30)).await;
    let bird = index_on(&flock, 0, 0).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 80_000);
    flock.nest(0).leave().await.unwrap();
    assert_eq!(count(&flock.nest(1).bird(bird.name().as_str()).unwrap()).await, 5000);
}

#[simulated::test(virtual_only)]
async fn casts_keep_their_order_while_their_bird_moves_again_and_again() {
    let (flock, _) = indexes(3).await;
    let (bird, mut sent) = (index_on(&flock, 0, 2).await, 0);
    flock.nest(2).set_weight(0).await.unwrap();
    for round in 0..20 {
        flock.nest(1 - round % 2).set_weight(1).await.unwrap();
        flock.nest(round % 2).set_weight(0).await.unwrap();
        for _ in 0..20 * round {
            bird.do_send(item(sent, 0));
            sent += 1;
            sleep(Duration::from_millis(1)).await;
        }
    }
    assert_eq!(count(&bird).await, sent);
}

#[simulated::test(virtual_only)]
async fn the_casts_of_a_bird_keep_their_order_when_it_moves() {
    let (flock, _) = indexes(3).await;
    let (sender, receiver) = (index_on(&flock, 0, 1).await, index_on(&flock, 2, 1).await);
    sender.send(Pass(0..1, 0, receiver.clone())).await.unwrap();
    sender.send(Pass(1..3000, 20_000, receiver.clone())).await.unwrap();
    flock.nest(0).set_weight(0).await.unwrap();
    wait_until("it has left", async || flock.nest(0).local_birds().await.is_empty()).await;
    sender.send(Pass(3000..3001, 0, receiver.clone())).deadline(PATIENCE).await.unwrap();
    wait_until("all are handled in order", async || count(&receiver).await == 3001).await;
}

#[simulated::test(virtual_only)]
async fn casts_wait_through_a_pause_of_three_seconds() {
    let (flock, _) = indexes(3).await;
    let bird = index_on(&flock, 0, 1).await;
    flock.partition(&[0], &[1, 2]);
    for number in 0..300 {
        bird.do_send(item(number, 0));
        sleep(Duration::from_millis(10)).await;
    }
    flock.heal();
    assert_eq!(count(&bird).await, 300);
}

#[simulated::test(virtual_only)]
async fn a_stop_comes_after_the_casts_before_it() {
    let (flock, shelves) = indexes(2).await;
    for sender in 0..2 {
        let (bird, router) = (index_on(&flock, 0, sender).await, flock.nest(sender).router());
        bird.send(Load(1)).await.unwrap();
        (0..5000).for_each(|number| router.do_send(Cast::new(&bird, item(number, 0))));
        flock.nest(sender).stop(bird.name().as_str()).await.unwrap();
        assert_eq!(shelves.count(bird.name().as_str()), 5000);
    }
}

#[simulated::test(virtual_only)]
async fn the_last_nest_handles_its_casts_and_what_its_birds_send_at_their_end() {
    let (flock, shelves) = indexes(1).await;
    let (slow, heir) = (index_on(&flock, 0, 0).await, index_on(&flock, 0, 0).await);
    slow.send(Bequeath(heir.clone(), 0)).await.unwrap();
    slow.send(Load(1)).await.unwrap();
    burst(&slow, 0);
    flock.nest(0).leave().await.unwrap();
    assert_eq!([slow, heir].map(|bird| shelves.count(bird.name().as_str())), [5000, 1]);
}

#[simulated::test(virtual_only)]
async fn the_last_nest_reports_the_casts_that_it_has_no_time_for() {
    let log = Warnings::install();
    let (flock, _) = indexes(1).await;
    let bird = index_on(&flock, 0, 0).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 0);
    flock.nest(0).leave().await.unwrap();
    log.wait_for("5000 casts were dropped while this nest left").await;
}

#[simulated::test(virtual_only)]
async fn casts_beyond_the_budget_are_counted_and_a_problem_while_other_birds_answer() {
    let (flock, _) = indexes_with(2, |nest| nest.inbox_bytes(100_000)).await;
    let (bird, other) = (index_on(&flock, 0, 1).await, index_on(&flock, 0, 1).await);
    bird.send(Load(2)).await.unwrap();
    burst(&bird, 0);
    assert_eq!(other.send(Load(0)).await, Ok(0));
    sleep(Duration::from_secs(3)).await;
    let held = count(&bird).await;
    assert!((100..1000).contains(&held), "{held}");
    assert_eq!(flock.nest(0).counters().await.lost_casts, 5000 - held);
    let problems = flock.nest(0).health().problems;
    let [Problem::MessagesLost { messages, last, .. }] = &problems[..] else {
        panic!("{problems:?}")
    };
    assert!(*messages == 5000 - held && last.contains(bird.name().as_str()), "{problems:?}");
}

#[simulated::test(virtual_only)]
async fn try_send_refuses_before_a_mailbox_on_another_nest_loses_a_cast() {
    let (flock, _) = indexes_with(2, |nest| nest.inbox_bytes(1 << 20)).await;
    let bird = index_on(&flock, 0, 1).await;
    bird.send(Load(5)).await.unwrap();
    let (mut sent, mut refused) = (0, 0);
    for _ in 0..1000 {
        for _ in 0..10 {
            if bird.try_send(item(sent, 100)).is_ok() { sent += 1 } else { refused += 1 }
        }
        sleep(Duration::from_millis(1)).await;
    }
    assert!(sent > 1000 && refused > 1000, "{sent} were sent, and {refused} refused");
    assert_eq!(count(&bird).await, sent);
    wait_until("there is room again", async || bird.try_send(item(sent, 0)).is_ok()).await;
}

#[simulated::test(virtual_only)]
async fn the_casts_that_die_with_a_nest_are_counted_by_their_sender() {
    let (mut flock, _) = indexes(2).await;
    let bird = index_on(&flock, 0, 1).await;
    bird.send(Load(100)).await.unwrap();
    burst(&bird, 0);
    sleep(Duration::from_secs(1)).await;
    flock.kill(0).await;
    wait_until("all are counted", async || flock.nest(1).counters().await.lost_casts == 5000).await;
}

/// Only the nests with an odd index can run these birds.
async fn labelled_indexes(nests: usize) -> (TestFlock, Shelves) {
    let (mut flock, shelves) = indexes(nests).await;
    for nest in (1..nests).step_by(2) {
        flock.deploy(nest, with_disk(&shelves)).await;
    }
    (flock, shelves)
}

fn with_disk(shelves: &Shelves) -> impl Fn(Builder) -> Builder + use<> {
    let shelves = shelves.clone();
    move |nest| nest.species::<Index>().data(shelves.clone()).label("disk")
}

async fn start_on_disk(flock: &TestFlock) -> Vec<BirdRef<Index>> {
    let mut birds = Vec::new();
    for name in names("index", 12) {
        birds.push(flock.nest(0).start::<Index>(&name, ()).on("disk").await.unwrap());
    }
    birds
}

/// Sends each bird an item in each millisecond.
async fn trickle(birds: &[BirdRef<Index>], items: u64) {
    for number in 0..items {
        birds.iter().for_each(|bird| bird.do_send(item(number, 0)));
        sleep(Duration::from_millis(1)).await;
    }
}

#[simulated::test(virtual_only)]
async fn casts_keep_their_order_while_labelled_birds_move() {
    let (flock, _) = labelled_indexes(4).await;
    let birds = start_on_disk(&flock).await;
    let moves = async {
        for (nest, weight) in [(1, 0), (1, 1), (3, 0), (3, 1)] {
            flock.nest(nest).set_weight(weight).await.unwrap();
            sleep(Duration::from_millis(150)).await;
        }
    };
    tokio::join!(trickle(&birds, 700), moves);
    for bird in birds {
        assert_eq!(count(&bird).await, 700, "{}", bird.name());
    }
}

#[simulated::test(virtual_only)]
async fn casts_wait_while_the_only_eligible_nest_is_replaced() {
    let (mut flock, shelves) = labelled_indexes(3).await;
    let birds = start_on_disk(&flock).await;
    tokio::join!(trickle(&birds, 500), flock.deploy(1, with_disk(&shelves)));
    for bird in birds {
        assert_eq!(count(&bird).await, 500, "{}", bird.name());
    }
}

#[simulated::test]
async fn casts_wait_while_the_only_eligible_nest_is_drained() {
    let (flock, _) = labelled_indexes(3).await;
    let birds = start_on_disk(&flock).await;
    let drains = async {
        for weight in [0, 1].repeat(4) {
            sleep(Duration::from_millis(70)).await;
            flock.nest(1).set_weight(weight).await.unwrap();
        }
    };
    tokio::join!(trickle(&birds, 700), drains);
    for bird in birds {
        assert_eq!(count(&bird).await, 700, "{}", bird.name());
    }
}

#[simulated::test(virtual_only)]
async fn a_stop_waits_for_the_casts_before_it_although_the_bird_begins_to_move() {
    let (flock, shelves) = indexes(2).await;
    let bird = index_on(&flock, 1, 0).await;
    bird.send(Load(1)).await.unwrap();
    burst(&bird, 0);
    flock.nest(1).set_weight(0).await.unwrap();
    sleep(Duration::from_millis(200)).await;
    flock.nest(0).stop(bird.name().as_str()).await.unwrap();
    assert_eq!(shelves.count(bird.name().as_str()), 5000);
}
