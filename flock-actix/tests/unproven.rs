//! Nests whose store can't be checked, and starting nests that the nests of their store refuse.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{BirdName, ById};
use flock_actix::nests::ClusterKey;
use flock_actix::store::Store;
use flock_actix::testing::{MemoryStore, TestFlock};
use flock_actix::watching::Problem;
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use tokio::task::JoinSet;

use crate::common::{Add, PATIENCE, lone, seed, up, wait_until};
use crate::directory::{FLOCK, copy_of, nest, refusal};

struct Shelf(Stored<u64>);

bird!(Shelf as "shelf", durable { Add });

impl Actor for Shelf {
    type Context = Context<Self>;
}

impl Bird for Shelf {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.state()?))
    }
}

impl ById for Shelf {
    const PREFIX: &str = "shelf-";
}

impl Handler<Add> for Shelf {
    type Result = u64;

    fn handle(&mut self, Add(more): Add, _: &mut Context<Self>) -> u64 {
        *self.0.write() += more;
        *self.0.read()
    }
}

const SHELVES: usize = 40;

fn host(name: &str, store: &MemoryStore) -> Builder {
    nest(name, store).species::<Shelf>()
}

/// A nest without a store.
async fn gateway(seeds: &[&Flock]) -> Flock {
    up(lone(FLOCK)
        .name("gateway")
        .seeds(seeds.iter().map(|address| seed(address)))
        .form_after(PATIENCE))
    .await
}

/// Writes to each shelf, and checks that all answered writes are in `store`. Returns their number.
async fn write(nest: &Flock, store: &MemoryStore) -> usize {
    let mut calls = JoinSet::new();
    for id in 0..SHELVES as u64 {
        let shelf = nest.by_id::<Shelf>(id).expect("a name");
        calls.spawn(async move { shelf.send(Add(1)).await.map(|_| shelf.name().clone()) });
    }
    let answered: Vec<BirdName> = calls.join_all().await.into_iter().flatten().collect();
    let stored = store.load(FLOCK, &answered).await.expect("rows");
    assert_eq!(stored.len(), answered.len(), "answered writes are missing from the store");
    answered.len()
}

async fn start_during_a_stall(nest: Builder, store: &MemoryStore) -> Flock {
    store.set_away(true);
    let back = async {
        tokio::time::sleep(Duration::from_millis(1500)).await;
        store.set_away(false);
    };
    tokio::join!(up(nest), back).0
}

fn has_problem(nest: &Flock, words: &str) -> bool {
    nest.health().problems.iter().map(Problem::to_string).any(|text| text.contains(words))
}

#[simulated::test]
async fn a_copy_of_the_store_takes_no_writes_while_the_original_stalls() {
    let store = MemoryStore::new();
    let production = up(host("production", &store)).await;
    let copy = copy_of(&store).await;
    let staging = start_during_a_stall(host("staging", &copy), &store).await;
    assert_eq!(write(&production, &store).await, SHELVES);
    assert_eq!(write(&staging, &copy).await, SHELVES);
    assert!(production.health().ready);
    wait_until("staging is ready", async || staging.health().ready).await;
}

#[simulated::test]
async fn a_copy_does_not_join_through_a_nest_without_a_store_while_the_original_is_away() {
    let store = MemoryStore::new();
    let production = up(host("production", &store)).await;
    let (gateway, copy) = (gateway(&[&production]).await, copy_of(&store).await);
    store.set_away(true);
    let text = refusal(host("staging", &copy).seeds([seed(&gateway)])).await;
    assert!(text.contains("can't tell yet"), "{text}");
    store.set_away(false);
    assert_eq!(write(&gateway, &store).await, SHELVES);
}

#[simulated::test]
async fn two_stores_stay_apart_if_a_nest_without_a_store_joins_both_flocks() {
    let store = MemoryStore::new();
    let production = up(host("production", &store)).await;
    let copy = copy_of(&store).await;
    let staging = up(host("staging", &copy).kill_on_drop()).await;
    let gateway = gateway(&[&production, &staging]).await;
    let sizes = async || (production.nests().await.len(), staging.nests().await.len());
    wait_until("one flock", async || sizes().await == (3, 3)).await;
    tokio::join!(write(&production, &store), write(&staging, &copy));
    wait_until("a report", async || has_problem(&production, "its store: staging")).await;
    assert!(production.health().ready);

    drop(staging);
    wait_until("all is well", async || write(&gateway, &store).await == SHELVES).await;
}

#[simulated::test]
async fn a_nest_joins_once_a_slow_store_has_shown_its_row() {
    let store = MemoryStore::new();
    let one = up(host("one", &store)).await;
    // Longer than a handshake waits.
    store.set_delay(Duration::from_millis(1200));
    let two = up(host("two", &store).seeds([seed(&one)])).await;
    assert_eq!(two.nests().await.len(), 2);
    wait_until("it is ready", async || two.health().ready).await;
}

#[simulated::test]
async fn a_starting_nest_with_a_wrong_key_is_not_ready_and_the_others_are() {
    let store = MemoryStore::new();
    let [right, wrong] = [(); 2].map(|()| ClusterKey::generate().expect("a key"));
    let start = async |name, key: &ClusterKey| up(host(name, &store).key(key.clone())).await;
    let one = start("one", &right).await;
    let first = start("first", &wrong).await;
    assert!(!first.health().ready && has_problem(&first, "key"), "{:?}", first.health());

    // Nests that are refused don't prove each other's store, and keep no other nest from being ready.
    let (second, two) = (start("second", &wrong).await, start("two", &right).await);
    wait_until("a refusal", async || has_problem(&second, &seed(&two))).await;
    wait_until("a refusal", async || has_problem(&first, &seed(&two))).await;
    let ready = || [&one, &two, &first, &second].map(|nest| nest.health().ready);
    assert_eq!(ready(), [true, true, false, false]);

    one.leave().await.expect("it leaves");
    two.leave().await.expect("it leaves");
    wait_until("nobody refuses them", async || ready() == [false, false, true, true]).await;
}

#[simulated::test]
async fn members_reconnect_while_the_store_is_away_and_has_lost_their_rows() {
    let flock = TestFlock::with(2, |nest| nest.species::<Shelf>()).await;
    let store = flock.store();
    flock.partition(&[0], &[1]);
    // That takes over 5 s, in which both nests read the table.
    wait_until("two flocks", async || {
        for listed in store.nests("test").await.expect("rows") {
            store.withdraw("test", listed.row.id).await.expect("removed");
        }
        flock.nest(0).nests().await.len() + flock.nest(1).nests().await.len() == 2
    })
    .await;
    store.set_away(true);
    flock.heal();
    flock.agree().await;
    assert!(flock.nests().all(|nest| nest.health().ready));
}

#[simulated::test]
async fn nests_with_the_same_store_or_none_join_and_call_through_a_relay() {
    let store = MemoryStore::new();
    let (one, relay) = (up(host("one", &store)).await, up(host("relay", &store)).await);
    one.cut(["two", "gateway"]);
    let (two, gateway) = (up(host("two", &store)).await, gateway(&[&relay]).await);
    for nest in [&one, &two, &gateway] {
        wait_until("all calls arrive", async || write(nest, &store).await == SHELVES).await;
    }
}
