//! Transactions that meet no other: they try their birds side by side, and share commits on a busy nest.

use std::time::Duration;

use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::purse::*;

const MILLISECOND: Duration = Duration::from_millis(1);

/// How long a commit waits for a further transaction.
const GAP: Duration = Duration::from_millis(3);

/// Returns pairs of awake purses on the first nest. The flock has noted that it uses transactions.
async fn pairs(flock: &TestFlock, count: u32) -> Vec<[BirdRef<Purse>; 2]> {
    let pairs = (0..count).map(|pair| purses(flock.nest(0), [2 * pair, 2 * pair + 1]));
    let pairs = Vec::from_iter(pairs);
    for [from, to] in &pairs {
        coins_of([from, to]).await;
        pay("first", from, to, 1).await.unwrap().unwrap();
    }
    pairs
}

/// Takes this long between its two calls.
async fn pay_slowly([from, to]: &[BirdRef<Purse>; 2], time: Duration) {
    let paid = from.transaction("pay", "slow", &()).with(to).run(async |tx| {
        tx.call(to.add(1)).await?;
        sleep(time).await;
        tx.call(from.add(-1)).await
    });
    paid.await.unwrap().unwrap();
}

async fn time_to_pay(key: &str, [from, to]: &[BirdRef<Purse>; 2]) -> Duration {
    let begun = Instant::now();
    pay(key, from, to, 1).await.unwrap().unwrap();
    begun.elapsed()
}

async fn writes_between_nests(flock: &TestFlock) -> u64 {
    let counters = join_all(flock.nests().map(Flock::counters)).await;
    counters.iter().map(|counters| counters.call_writes).sum()
}

#[simulated::test(virtual_only)]
async fn a_transfer_between_free_birds_sends_each_of_them_four_messages() {
    let (flock, _) = town(3).await;
    let ids = [1, 2].map(|nest| ids_on::<1>(flock.nest(nest))[0]);
    let [from, to] = purses(flock.nest(0), ids);
    pay("first", &from, &to, 1).await.unwrap().unwrap();
    // The links acknowledge their frames a little later.
    sleep(100 * MILLISECOND).await;
    let before = writes_between_nests(&flock).await;
    assert_eq!(pay("second", &from, &to, 1).await, Ok(Ok(-2)));
    // Each message has an answer.
    assert_eq!(writes_between_nests(&flock).await - before, 2 * 4 * 2);
}

#[simulated::test(virtual_only)]
async fn a_stuck_bird_holds_up_its_partners_only_once() {
    let (flock, _) = town(1).await;
    let pairs = pairs(&flock, 2).await;
    let [stuck, partner] = &pairs[0];
    let [_, later_partner] = &pairs[1];
    stuck.doze(4 * SECOND).await.unwrap();
    let mut first = Box::pin(pay("one", partner, stuck, 1));
    tokio::select! {
        _ = &mut first => panic!("the bird is stuck"),
        () = sleep(SECOND / 4) => {}
    }
    assert_eq!(partner.coins().deadline(MILLISECOND).await, Ok(1));
    // The same from another caller, once the first has given up.
    drop(first);
    let reader = async {
        sleep(MILLISECOND).await;
        later_partner.coins().deadline(MILLISECOND).await
    };
    assert_eq!(tokio::join!(pay("two", later_partner, stuck, 1), reader), (Ok(Ok(0)), Ok(1)));
}

#[simulated::test(virtual_only)]
async fn the_transactions_of_a_busy_nest_share_commits() {
    let (flock, _) = town(1).await;
    let pairs = pairs(&flock, 40).await;
    let before = flock.store().commits();
    join_all((1..).zip(&pairs).map(|(place, pair)| pay_slowly(pair, place * MILLISECOND))).await;
    // The last eight have too few siblings to wait for.
    let commits = flock.store().commits() - before;
    assert!(commits <= 2 + 8, "40 transactions took {commits} commits");
}

#[simulated::test(virtual_only)]
async fn a_commit_waits_only_among_many_transactions_and_only_briefly() {
    let (flock, _) = town(1).await;
    let pairs = pairs(&flock, 12).await;
    let (own, others) = pairs.split_first().unwrap();
    let time = time_to_pay("alone", own).await;
    assert!(time < GAP, "it took {time:?}");
    let slow = join_all(others.iter().map(|pair| pay_slowly(pair, SECOND)));
    let (_, time) = tokio::join!(slow, async {
        sleep(SOON).await;
        time_to_pay("among slow ones", own).await
    });
    assert!((GAP..2 * GAP).contains(&time), "it took {time:?}");
}
