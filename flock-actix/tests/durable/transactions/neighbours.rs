//! One bird's trouble spares the birds that share a transaction with it.

use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::prelude::*;
use flock_actix::store::Store as _;
use flock_actix::transactions::Transact as _;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::waits::{frozen_hog, hog};

/// Reads the purse for a while, and checks that it always answers promptly.
async fn assert_answers(purse: &BirdRef<Purse>, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        purse.coins().deadline(SECOND * 3 / 4).await.expect("the purse is free");
        sleep(SOON).await;
    }
}

async fn pay_ten_times(from: &BirdRef<Purse>, to: &BirdRef<Purse>) {
    for paid in join_all((0..10).map(async |n| pay(&n.to_string(), from, to, 1).await)).await {
        paid.unwrap().unwrap();
    }
}

#[simulated::test]
async fn no_bird_is_held_for_one_that_has_become_busy() {
    let (flock, diary) = town(2).await;
    for nest in flock.nests() {
        let [shop, wallet] = purses(flock.nest(0), ids_on(nest));
        let hog = frozen_hog(&shop, &diary).await;
        let mut payments = Box::pin(pay_ten_times(&wallet, &shop));
        assert!(is_held(&mut payments).await);
        wallet.doze(4 * SECOND).await.unwrap();
        drop(hog);
        tokio::join!(payments, assert_answers(&shop, 3 * SECOND));
        assert_eq!(coins_of([&shop, &wallet]).await, [10, -10]);
    }
}

#[simulated::test]
async fn no_bird_is_held_for_one_whose_row_is_locked() {
    let bench = Bench::with(2, |nest| nest.species::<Purse>()).await;
    let [shop, wallet] = purses(bench.nest(0), [1, 2]);
    *bench.store.locked.lock().unwrap() = Some("purse-2");
    tokio::join!(pay_ten_times(&wallet, &shop), async {
        assert_answers(&shop, 6 * SECOND).await;
        *bench.store.locked.lock().unwrap() = None;
    });
    assert_eq!(coins_of([&shop, &wallet]).await, [10, -10]);
    assert_eq!(bench.diary.lines("hatched 1").len(), 2, "only one commit was in vain");
}

#[simulated::test]
async fn a_transaction_gets_its_turn_at_birds_with_long_queues() {
    let (flock, _) = town(2).await;
    flock.store().set_delay(SOON);
    let crowd = join_all((0..16).map(async |caller| {
        let [hot] = purses(flock.nest(1), [1 + caller % 2]);
        for round in 0..u64::MAX {
            pay(&format!("{caller} {round}"), &hot, &hot, 1).await.unwrap().unwrap();
        }
    }));
    let [a, b] = purses(flock.nest(0), [1, 2]);
    tokio::select! {
        biased;
        _ = crowd => {}
        paid = pay("both", &a, &b, 1) => assert_eq!(paid, Ok(Ok(-1))),
    }
}

#[simulated::test]
async fn awake_birds_answer_reads_while_transactions_wait_for_the_store() {
    let (flock, _) = town(1).await;
    let [shop, wallet] = purses(flock.nest(0), [1, 2]);
    pay("first", &wallet, &shop, 1).await.unwrap().unwrap();
    flock.store().set_away(true);
    let audits =
        join_all((0..4).map(|_| {
            shop.read_transaction().run(async |tx| Outcome::Ok(tx.call(shop.coins()).await))
        }));
    let payment = async {
        eventually(async || !flock.nest(0).health().problems.is_empty()).await;
        pay("second", &wallet, &shop, 0).await
    };
    let (audits, paid, ()) = tokio::join!(audits, payment, async {
        assert_answers(&shop, 5 * SECOND).await;
        flock.store().set_away(false);
    });
    assert_eq!((audits, paid), (vec![Ok(Ok(1)); 4], Ok(Ok(-1))));
}

#[simulated::test]
async fn no_bird_waits_for_a_nest_that_has_left() {
    let (flock, diary) = town(2).await;
    let ids = ids_on(flock.nest(0));
    let [shop] = purses(flock.nest(0), ids);
    let [from_afar] = purses(flock.nest(1), ids);
    let first = frozen_hog(&shop, &diary).await;
    assert!(is_held(&mut join_all((0..20).map(|_| hog(&from_afar, &diary)))).await);
    flock.nest(1).leave().await.unwrap();
    drop(first);
    assert_answers(&shop, SOON).await;
}

#[simulated::test]
async fn a_decline_restarts_a_bird_that_was_read_only_if_it_has_a_cell() {
    let (flock, _) = town_with(1, |nest| nest.species::<Turnstile>()).await;
    let numbers = flock.nest(0).by_id::<Numbers>(1).unwrap();
    let turnstile = flock.nest(0).by_id::<Turnstile>(1).unwrap();
    numbers.draw().await.unwrap();
    let declined = numbers.transaction("test", "key", &()).with(&turnstile).run(async |tx| {
        tx.call(numbers.cached()).await;
        Err::<(), _>(tx.call(turnstile.pass()).await)
    });
    assert_eq!(declined.await, Ok(Err(0)));
    assert_eq!((numbers.cached().await, turnstile.pass().await), (Ok(Some(1)), Ok(0)));
}

#[simulated::test]
async fn reads_write_nothing_after_an_orderly_leave() {
    let bench = Bench::with(2, |nest| nest.species::<Purse>()).await;
    let [a, b, unborn] = purses(bench.nest(0), [1, 2, 3]);
    pay("key", &a, &b, 1).await.unwrap().unwrap();
    let rows = bench.store.nests("test").await.unwrap();
    let id = rows.iter().find(|listed| listed.row.name == "nest-1").unwrap().row.id;
    bench.nest(1).leave().await.unwrap();
    assert_eq!(unborn.coins().await, Ok(0));
    assert_eq!(bench.store.row("purse-3").await, None);

    let key = [&b"x"[..], &id.to_le_bytes()].concat();
    let note = [(BirdName::new("flock.flags").unwrap(), key.into())];
    assert_eq!(bench.store.receipts("test", &note).await, Ok(vec![Some("\x01".into())]));
}

#[simulated::test]
async fn birds_fence_after_a_leave_that_has_left_a_write_in_doubt() {
    let bench = Bench::with(2, |nest| nest.species::<Purse>().drain_timeout(SOON)).await;
    let [far, unborn] = purses(bench.nest(0), ids_on(bench.nest(1)));
    *bench.store.locked.lock().unwrap() = Some(far.name().to_string().leak());
    assert!(is_held(&mut Box::pin(pay("key", &far, &far, 1))).await);
    bench.store.locks_out().await;
    bench.nest(1).leave().await.unwrap();
    assert_eq!(unborn.coins().await, Ok(0));
    assert!(bench.store.row(unborn.name().as_str()).await.is_some());
}
