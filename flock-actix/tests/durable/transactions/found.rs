//! A bird that wasn't named takes part, and is checked, as a named one is.

use flock_actix::prelude::*;
use flock_actix::store::Store as _;
use flock_actix::transactions::{Transact as _, TransactionRefusal};
use futures_util::future::{join_all, try_join_all};
use tokio::time::sleep;

use crate::bench::*;
use crate::transactions::escapes::discard_keys;
use crate::transactions::purse::*;
use crate::transactions::shop::Act::*;
use crate::transactions::shop::*;
use crate::transactions::waits::frozen_hog;

/// Gives a coin to the purse whose id is the number of coins in purse 1.
async fn pay_owner(flock: Flock, key: &str) -> Result<Outcome<i64>, CallError> {
    let [item] = purses(&flock, [1]);
    let paid = item.transaction("pay", key, &()).run(async |tx| {
        let owner = tx.call(item.coins()).await as u32;
        tx.call(flock.by_id::<Purse>(owner)?.add(1)).await
    });
    paid.await
}

async fn shop_with_owner(owner: i64) -> Bench {
    let shop = shop(3).await;
    shop.purse(1).add(owner).await.unwrap().unwrap();
    shop
}

#[simulated::test]
async fn a_repeat_answers_for_the_bird_that_the_first_run_has_found() {
    let shop = shop_with_owner(2).await;
    let pay = async || tokio::spawn(pay_owner(shop.nest(0).clone(), "key")).await.unwrap();
    assert_eq!(pay().await, Ok(Ok(1)));
    shop.purse(1).add(1).await.unwrap().unwrap();
    assert_eq!(pay().await, Ok(Ok(1)));
    assert_eq!((shop.stored_coins(2).await, shop.stored_coins(3).await), (Some(1), None));
    discard_keys(&shop.store, &shop.purse(2)).await;
    assert_eq!(pay().await, Err(CallError::Discarded));
}

#[simulated::test]
async fn the_list_of_found_birds_has_its_stored_form_and_goes_with_an_erasure() {
    let shop = shop_with_owner(2).await;
    pay_owner(shop.nest(0).clone(), "key").await.unwrap().unwrap();
    let hash = 0x4c5d_0802_414c_6608_1ab7_c764_6b00_ce70_u128.to_be_bytes();
    let key = [(shop.purse(1).name().clone(), [&b"k\xff\0part"[..], &hash].concat().into())];
    let stored = async || shop.store.receipts("test", &key).await.unwrap().remove(0).unwrap();
    assert_eq!(
        format!("{:x}", stored().await),
        "00000000000000001501450812516896b6580770757273652d32"
    );
    shop.nest(0).erase("purse-1").await.unwrap();
    assert!(!stored().await.ends_with(b"purse-2"));
}

#[simulated::test(virtual_only)]
async fn members_share_a_found_bird_and_an_error_undoes_only_its_own_turn() {
    let shop = shop(3).await;
    let bought = shop.round(&[&[Find(2)], &[Find(2), Decline], &[Find(2), Find(11)]]).await;
    assert_eq!(bought, [Ok(Ok(1)), Ok(Err(2)), Ok(Ok(1))]);
    assert_eq!((shop.rounds().await, shop.closure_runs()), ((1, 3), [1; 3]));
    assert_eq!(shop.stored_coins(2).await, Some(2));
}

#[simulated::test(virtual_only)]
async fn a_finder_goes_before_a_later_member_unless_that_has_called_the_bird() {
    let early = shop(2).await;
    let bought = early.round(&[&[SELL, Find(2)], &[SELL, Add(2, 1)]]).await;
    assert_eq!((bought, early.closure_runs()), (vec![Ok(Ok(1)), Ok(Ok(2))], [1, 1]));
    let late = shop(2).await;
    let bought = late.round(&[&[SELL, Sleep(SOON), Find(2)], &[Add(2, 1), SELL]]).await;
    assert_eq!((bought, late.closure_runs()), (vec![Ok(Ok(2)), Ok(Ok(1))], [2, 1]));
    assert_eq!(late.metric("flock_transaction_misses_total").await as u32, 1);
}

#[simulated::test]
async fn calls_that_wait_side_by_side_for_found_birds_keep_their_order() {
    let shop = shop(3).await;
    let added = shop
        .purse(1)
        .transaction("test", "key", &())
        .run(async |tx| try_join_all((0..12).map(|n| tx.call(shop.purse(2 + n % 4).add(1)))).await);
    assert_eq!(added.await, Ok(Ok(Vec::from_iter((0..12).map(|n| 1 + n / 4)))));
}

#[simulated::test(virtual_only)]
async fn a_finder_brings_no_erased_bird_back() {
    for is_held_by_its_round in [false, true] {
        let shop = shop(2).await;
        shop.purse(2).add(1).await.unwrap().unwrap();
        let hot = shop.purse(HOT);
        let hog = frozen_hog(&hot, &shop.diary).await;
        let mut early = Box::pin(shop.buy(10, &[Find(2)]));
        assert!(is_held(&mut early).await);
        shop.nest(0).erase("purse-2").await.unwrap();
        let script = [Name(if is_held_by_its_round { 2 } else { 3 })];
        let mut late = Box::pin(shop.buy(11, &script));
        assert!(is_held(&mut late).await);
        drop(hog);
        assert_eq!(tokio::join!(early, late), (Err(CallError::NoSuchBird), Ok(Ok(0))));
        assert_eq!(shop.stored_coins(2).await, None);
    }
}

#[simulated::test(virtual_only)]
async fn a_missed_bird_that_is_erased_or_stuck_does_not_fail_a_run_that_finds_another() {
    for is_erased in [true, false] {
        let shop = shop_with_owner(2).await;
        shop.purse(2).add(1).await.unwrap().unwrap();
        shop.purse(2).doze(if is_erased { 2 * SECOND } else { HOUR }).await.unwrap();
        let (paid, ()) = tokio::join!(pay_owner(shop.nest(0).clone(), "key"), async {
            sleep(SECOND / 2).await;
            shop.purse(1).add(1).deadline(SOON).await.expect("the item is free").unwrap();
            if is_erased {
                shop.nest(0).erase("purse-2").await.unwrap();
            }
        });
        assert_eq!((paid, shop.stored_coins(3).await), (Ok(Ok(1)), Some(1)));
    }
}

#[simulated::test]
async fn found_birds_count_towards_the_limit() {
    let shop = shop(1).await;
    let add = async |birds: u32| {
        let added = shop.purse(0).transaction("test", "key", &()).run(async |tx| {
            Outcome::Ok(join_all((0..birds).map(|id| tx.call(shop.purse(id).add(1)))).await.len())
        });
        added.await
    };
    assert_eq!(add(129).await, Err(TransactionRefusal::TooManyBirds.into()));
    assert_eq!((add(128).await, shop.stored_coins(127).await), (Ok(Ok(128)), Some(1)));
}

#[simulated::test]
async fn a_reader_is_refused_a_change_and_a_bird_of_another_species_or_flock() {
    let shop = shop_with_owner(2).await;
    let other = Flock::builder("other").bind("127.0.0.1:0").join().await.unwrap();
    let draw = async |numbers: BirdRef<Numbers>| {
        let read = shop.purse(2).read_transaction();
        read.run(async |tx| Outcome::Ok(tx.call(numbers.draw()).await)).await.unwrap_err()
    };
    let changed = draw(shop.nest(0).by_id(1).unwrap()).await;
    assert_eq!(changed, TransactionRefusal::ReadOnly("numbers-1".into()).into());
    let foreign = draw(other.by_id(1).unwrap()).await;
    assert_eq!(foreign, TransactionRefusal::OtherFlock("numbers-1".into()).into());
    for name in ["purse-1", "purse-2"] {
        let error = draw(shop.nest(0).bird(name).unwrap()).await;
        assert!(matches!(error, CallError::WrongSpecies { .. }), "{error:?}");
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_is_not_denied_while_no_nest_has_its_species() {
    let shop = shop(1).await;
    let turnstile = shop.nest(0).by_id::<Turnstile>(1).unwrap();
    for named in [Some(&turnstile), None] {
        let read = shop.purse(1).read_transaction().with_all(named).deadline(SECOND);
        let read = read.run(async |tx| Outcome::Ok(tx.call(turnstile.pass()).await));
        assert_eq!(read.await, Err(CallError::NoEligibleNest));
    }
}
