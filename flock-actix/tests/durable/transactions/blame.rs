//! A transaction is refused for the time of its own code, and for no other.

use std::time::Duration;

use flock_actix::transactions::{Transact as _, TransactionRefusal};
use futures_util::FutureExt as _;
use tokio::time::sleep;

use crate::transactions::purse::*;

#[simulated::test]
async fn a_busy_thread_is_not_the_fault_of_the_closure() {
    let (flock, _) = town(1).await;
    let [purse] = purses(flock.nest(0), [1]);
    let mut added = Box::pin(purse.transaction("test", "key", &()).run(async |tx| {
        for _ in 0..32 {
            tx.call(purse.add(1)).await?;
        }
        Outcome::Ok(())
    }));
    while (&mut added).now_or_never().is_none() {
        sleep(SECOND / 10).await;
    }
    assert_eq!(purse.coins().await, Ok(32));
}

/// The closure blocks for the first time, and a method of each of two birds for the second.
async fn assert_too_slow(in_closure: Duration, in_method: Duration) {
    let (flock, diary) = town(1).await;
    let [a, b] = purses(flock.nest(0), [1, 2]);
    let slow = a.transaction("test", "key", &()).with(&b).run(async |tx| {
        diary.note("holds");
        tx.call(a.add(1)).await?;
        tx.call(a.toil(in_method)).await;
        tx.call(b.toil(in_method)).await;
        block(in_closure);
        Outcome::Ok(())
    });
    assert_eq!(slow.await, Err(TransactionRefusal::TooSlow.into()));
    assert_eq!((diary.lines("holds").len(), a.coins().await), (2, Ok(0)));
}

#[simulated::test]
async fn a_closure_that_blocks_is_refused() {
    assert_too_slow(4 * SECOND, Duration::ZERO).await;
    assert_too_slow(SECOND * 5 / 2, Duration::ZERO).await;
}

#[simulated::test]
async fn methods_that_block_are_refused() {
    assert_too_slow(Duration::ZERO, 4 * SECOND).await;
    assert_too_slow(Duration::ZERO, SECOND * 5 / 4).await;
}

#[simulated::test]
async fn a_transaction_in_a_future_of_its_own_bird_is_refused() {
    let (flock, diary) = town(1).await;
    for (id, from, is_atomic) in [(1, 1, false), (2, 2, true), (3, 1, false), (4, 1, true)] {
        let [purse] = purses(flock.nest(0), [id]);
        purse.pay_itself(from, is_atomic).await.unwrap();
        diary.has("paid", id as usize).await;
        let refused = format!("paid: Err(Transaction(OwnBird(\"purse-{id}\")))");
        assert_eq!(diary.lines("paid").pop(), Some(refused));
    }
}
