//! Nests that find each other through their store, and refuse each other if their stores differ.

use std::time::Duration;

use flock_actix::nests::StartError;
use flock_actix::store::{NestRow, Store};
use flock_actix::testing::MemoryStore;
use flock_actix::{Builder, Flock};
use tokio::time::Instant;

use crate::common::{
    Add, Counter, PATIENCE, counter, free_address, in_time, lone, seed, up, wait_until,
};

pub(crate) const FLOCK: &str = "shop";

/// The highest bits in the id of a row, if its nest has this wire version.
const THIS_VERSION: u64 = 0xf10c_4ba0_0000_0000;

/// A nest without seeds that doesn't wait for other nests, except for those in the store.
pub(crate) fn nest(name: &str, store: &MemoryStore) -> Builder {
    lone(FLOCK).name(name).store(store.clone())
}

pub(crate) async fn refusal(nest: Builder) -> String {
    match in_time(nest.join()).await {
        Err(error @ StartError::NotJoined { .. }) => error.to_string(),
        other => panic!("{other:?}"),
    }
}

async fn rows(store: &MemoryStore) -> Vec<NestRow> {
    store.nests(FLOCK).await.expect("rows").into_iter().map(|listed| listed.row).collect()
}

pub(crate) async fn copy_of(store: &MemoryStore) -> MemoryStore {
    let copy = MemoryStore::new();
    for row in rows(store).await {
        copy.announce(FLOCK, &row).await.expect("written");
    }
    copy
}

async fn announce(store: &MemoryStore, id: u64, address: String) {
    let (name, address) = (format!("dead-{id}"), Some(address));
    let row = NestRow { id: THIS_VERSION | id, name, address };
    store.announce(FLOCK, &row).await.expect("written");
}

fn joiner(name: &str, store: &MemoryStore, of: &Flock) -> Builder {
    nest(name, store).seeds([seed(of)]).form_after(Duration::from_secs(2))
}

#[simulated::test]
async fn a_nest_without_seeds_joins_the_flock_in_its_store_instead_of_founding_one() {
    let store = MemoryStore::new();
    let one = up(nest("one", &store)).await;
    one.start::<Counter>("robin", 7).await.expect("it starts");
    let two = up(nest("two", &store)).await;
    assert_eq!(two.nests().await.len(), 2);
    assert_eq!(counter(&two, "robin").send(Add(1)).await, Ok(8));
}

#[simulated::test]
async fn of_nests_that_start_together_only_one_founds_a_flock() {
    let store = MemoryStore::new();
    let peers_at_start = async |name| {
        let nest = up(nest(name, &store)).await;
        (nest.nests().await.len() - 1, nest)
    };
    let (a, b, c) = tokio::join!(peers_at_start("a"), peers_at_start("b"), peers_at_start("c"));
    assert!([a.0, b.0, c.0].iter().filter(|&&peers| peers == 0).count() <= 1);
    wait_until("one flock", async || a.1.nests().await.len() == 3).await;
}

#[simulated::test]
async fn flocks_that_were_founded_apart_merge() {
    let store = MemoryStore::new();
    let one = up(nest("one", &store)).await;
    // Without its row, the first nest is invisible until its next renewal.
    let two = loop {
        for row in rows(&store).await {
            store.withdraw(FLOCK, row.id).await.expect("removed");
        }
        let two = up(nest("two", &store)).await;
        if two.nests().await.len() == 1 {
            break two;
        }
        two.leave().await.expect("it leaves");
    };
    let sizes = async || (one.nests().await.len(), two.nests().await.len());
    wait_until("one flock", async || sizes().await == (2, 2)).await;
}

#[simulated::test]
async fn rows_that_lead_to_a_closed_port_or_another_flock_neither_fail_nor_delay_the_join() {
    let (store, other) = (MemoryStore::new(), up(lone("other")).await);
    let closed = free_address();
    announce(&store, 1, closed.to_string()).await;
    announce(&store, 2, seed(&other)).await;
    let begun = Instant::now();
    let one = up(nest("one", &store)).await;
    assert!(begun.elapsed() < Duration::from_secs(5), "it waited for the rows to expire");
    assert_eq!(one.nests().await.len(), 1);
}

#[simulated::test]
async fn a_nest_has_a_row_until_it_leaves_and_a_local_one_has_no_address() {
    let store = MemoryStore::new();
    let one = up(nest("one", &store)).await;
    let local = nest("local", &store).local().await.expect("up");
    let addresses = async || {
        let mut all: Vec<_> = rows(&store).await.into_iter().map(|row| row.address).collect();
        all.sort();
        all
    };
    assert_eq!(addresses().await, [None, Some(seed(&one))]);
    assert_eq!(local.nests().await.len(), 1);
    one.leave().await.expect("it leaves");
    assert_eq!(addresses().await, [None]);
}

#[simulated::test]
async fn a_nest_with_another_store_or_a_copy_is_refused_with_the_cause() {
    let store = MemoryStore::new();
    let one = up(nest("one", &store)).await;
    for other in [MemoryStore::new(), copy_of(&store).await] {
        let text = refusal(joiner("two", &other, &one)).await;
        assert!(text.contains("copies of one file") && text.contains("the same store"), "{text}");
        assert!(rows(&other).await.iter().all(|row| row.name != "two"));
    }
    assert_eq!(one.nests().await.len(), 1);
}

#[simulated::test]
async fn the_joiner_makes_the_check_if_the_store_of_the_flock_is_away() {
    let store = MemoryStore::new();
    let one = up(nest("one", &store)).await;
    store.set_away(true);
    let text = refusal(joiner("two", &MemoryStore::new(), &one)).await;
    assert!(text.contains("different stores"), "{text}");
}

#[simulated::test]
async fn nests_without_a_store_join_and_call_but_do_not_bridge_two_stores() {
    let one = up(nest("one", &MemoryStore::new())).await;
    one.start::<Counter>("robin", 7).await.expect("it starts");
    let bare = up(lone(FLOCK).name("bare").seeds([seed(&one)]).form_after(PATIENCE)).await;
    assert_eq!(counter(&bare, "robin").send(Add(0)).await.map(drop), Ok(()));
    let text = refusal(joiner("two", &MemoryStore::new(), &bare)).await;
    assert!(text.contains("different stores"), "{text}");
}
