//! Nothing gets past an undoing, an erasure or a restore.

use flock_actix::prelude::*;
use flock_actix::store::{Bounds, Receipt, Store as _, Write};
use flock_actix::transactions::Transact as _;
use tokio::time::sleep;

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::waits::frozen_hog;

#[simulated::test]
async fn a_request_that_changes_a_durable_bird_is_refused() {
    let (flock, diary) = town(2).await;
    let nest = flock.nest(0);
    let [payer, cart] = purses(nest, [1, 2]);
    cart.add(3).await.unwrap().unwrap();
    for way in ["delete", "erase", "stop", "stop many", "start", "start many", "drop", "follow"] {
        let refused = payer.transaction("test", way, &()).run(async |_| {
            match way {
                "delete" => drop(nest.delete("purse-2").await),
                "erase" => drop(nest.erase("purse-2").await),
                "stop" => drop(nest.stop("purse-2").await),
                "stop many" => drop(nest.stop_many(["purse-2"]).await),
                "start" => drop(nest.start::<Purse>("purse-3", 3).await),
                "start many" => drop(nest.start_many::<Purse>([("purse-3", 3)]).await),
                "drop" => drop(nest.resume_outbox("purse-2", "purse-1", 1).await),
                _ => drop(cart.follow(PurseAddMessage { coins: 1 }).await),
            }
            Outcome::Ok(())
        });
        let refused = refused.await;
        assert!(matches!(refused, Err(CallError::Transaction(_))), "{way}: {refused:?}");
        assert_eq!((cart.coins().await, diary.lines("hatched").len()), (Ok(3), 2), "{way}");
    }
    let harmless = payer.transaction("test", "harmless", &()).run(async |_| {
        nest.stop("nobody").await.unwrap_err();
        drop(cart.follow(PurseCoinsMessage {}).await.unwrap());
        Outcome::Ok(())
    });
    assert_eq!(harmless.await, Ok(Ok(())));
}

#[simulated::test]
async fn what_a_method_sends_to_a_durable_bird_waits_for_the_commit() {
    let (flock, _) = town(2).await;
    for nest in flock.nests() {
        let [payer, waiter] = purses(flock.nest(0), [1, ids_on::<1>(nest)[0]]);
        let mut tips = 0;
        for outcome in [Err(()), Ok(())] {
            let key = format!("{} {outcome:?}", nest.name());
            for transaction in [payer.transaction("test", key, &()), payer.read_transaction()] {
                let tipped = transaction.run(async |tx| {
                    tx.call(payer.tip(waiter.clone())).await;
                    sleep(SOON).await;
                    outcome
                });
                assert_eq!(tipped.await, Ok(outcome));
                tips += outcome.map_or(0, |()| 1111);
                // Gives a tip that should have been undone the time to arrive.
                sleep(SOON).await;
                eventually(async || waiter.coins().await.unwrap() >= tips).await;
                assert_eq!(waiter.coins().await, Ok(tips));
            }
        }
    }
}

#[simulated::test]
async fn a_transaction_from_before_an_erasure_does_not_bring_the_bird_back() {
    let (flock, diary) = town(2).await;
    for (id, is_read_meanwhile) in [(2, false), (3, true)] {
        let [cart, user] = purses(flock.nest(0), [1, id]);
        user.add(1).await.unwrap().unwrap();
        let hog = frozen_hog(&cart, &diary).await;
        let mut paid = Box::pin(pay("key", &user, &cart, 5));
        assert!(is_held(&mut paid).await);
        flock.nest(1).erase(user.name().as_str()).await.unwrap();
        if is_read_meanwhile {
            assert_eq!(user.coins().await, Ok(0));
        }
        drop(hog);
        assert_eq!(paid.await, Err(CallError::NoSuchBird));
        assert_eq!(flock.nest(0).stored_state::<i64>(&user).await, Ok(None));
        assert_eq!(pay("later", &user, &cart, 5).await, Ok(Ok(-5)));
    }
}

#[simulated::test]
async fn a_transaction_does_not_bring_back_a_bird_that_slept_when_it_began() {
    let (mut flock, diary) = town(1).await;
    purses(flock.nest(0), [1])[0].add(1).await.unwrap().unwrap();
    flock.restart_all().await;
    let [user, cart] = purses(flock.nest(0), [1, 2]);
    let hog = frozen_hog(&cart, &diary).await;
    let mut paid = Box::pin(pay("key", &user, &cart, 5));
    assert!(is_held(&mut paid).await);
    flock.nest(0).erase(user.name().as_str()).await.unwrap();
    drop(hog);
    assert_eq!(paid.await, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn a_transaction_that_waits_for_the_store_does_not_bring_back_a_sleeping_bird() {
    let mut bench = Bench::with(1, |nest| nest.species::<Purse>()).await;
    purses(bench.nest(0), [1])[0].add(1).await.unwrap().unwrap();
    bench.flock.restart_all().await;
    let [user, cart] = purses(bench.nest(0), [1, 2]);
    // A nest's first transaction commits a note before it wakes any bird.
    bench.store.set(Commits::Wait);
    let mut paid = Box::pin(pay("key", &user, &cart, 5));
    assert!(is_held(&mut paid).await);
    bench.store.set(Commits::Pass);
    bench.nest(0).erase(user.name().as_str()).await.unwrap();
    assert_eq!(paid.await, Err(CallError::NoSuchBird));
}

/// Does to the bird's keys what a restore does. Returns them with the values that they had.
pub(super) async fn discard_keys(store: &Valve, purse: &BirdRef<Purse>) -> String {
    let row = store.row(purse.name().as_str()).await.unwrap();
    let mut write = Write::new(Some(row.stamp), row);
    let keys = store.list_receipts("test", purse.name(), (b"k", b"l"), Bounds::new(9, 999));
    let mut before = String::new();
    for (key, receipt) in keys.await.unwrap() {
        before += &format!("{key:x}: {:x}", receipt.value);
        let value = "\0\0\0\0\0\0\0\0\x15discarded".into();
        write.changes.receipts.insert(key, Receipt { value, ..receipt });
    }
    assert_eq!(store.commit("test", &[write]).await, Ok(vec![true]));
    before
}

#[simulated::test]
async fn a_repeat_is_told_that_a_restore_has_discarded_a_part() {
    let bench = Bench::with(1, |nest| nest.species::<Purse>()).await;
    let [payer, payee, witness] = purses(bench.nest(0), [1, 2, 3]);
    witness.add(5).await.unwrap().unwrap();
    let pay = || {
        payer
            .transaction("test", "key", &())
            .with(&payee)
            .with(&witness)
            .run(async |tx| tx.call(payee.add(tx.call(witness.coins()).await)).await)
    };
    assert_eq!(pay().await, Ok(Ok(5)));
    discard_keys(&bench.store, &witness).await;
    assert_eq!(pay().await, Ok(Ok(5)));
    let stored_form = discard_keys(&bench.store, &payee).await;
    assert_eq!(pay().await, Err(CallError::Discarded));
    bench.nest(0).erase(payee.name().as_str()).await.unwrap();
    assert_eq!(pay().await, Err(CallError::Discarded));
    assert_eq!(stored_form, "6bff00706172744c5d0802414c66081ab7c7646b00ce70: 00000000000000000001");
}
