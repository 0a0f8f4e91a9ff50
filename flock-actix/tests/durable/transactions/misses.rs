//! A transaction ends well although the birds that it finds are busy, asleep or ever different.

use std::cell::Cell;
use std::ops::Range;

use flock_actix::prelude::*;
use flock_actix::transactions::Transact as _;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::shop::*;

/// Adds a coin to each purse that `cart` gives for the number of the run. Returns how often the closure has run.
async fn fill<C: IntoIterator<Item = u32>>(
    nest: &Flock,
    order: u32,
    cart: impl Fn(u32) -> C,
) -> Result<u32, CallError> {
    let runs = Cell::new(0);
    let [order] = purses(nest, [10_000 + order]);
    let filled = order.transaction("fill", "key", &()).run(async |tx| {
        for id in cart(runs.replace(runs.get() + 1)) {
            tx.call(nest.by_id::<Purse>(id)?.add(1)).await?;
        }
        Outcome::Ok(runs.get())
    });
    filled.await.map(Result::unwrap)
}

/// Two other nests take turns to hold each of these purses meanwhile.
async fn while_never_free<T>(shop: &Bench, ids: Range<u32>, work: impl Future<Output = T>) -> T {
    let crowd = join_all(ids.flat_map(|id| [(id, 1), (id, 2)]).map(async |(id, nest)| {
        let [busy] = purses(shop.nest(nest), [id]);
        loop {
            let held = busy.read_transaction().run(async |_| {
                sleep(SOON).await;
                Outcome::Ok(())
            });
            held.await.unwrap().unwrap();
        }
    }));
    tokio::select! {
        biased;
        _ = crowd => unreachable!(),
        done = async {
            sleep(SECOND / 2).await;
            work.await
        } => done,
    }
}

#[simulated::test(virtual_only)]
async fn a_cart_gets_twenty_birds_that_are_never_free() {
    let shop = shop(3).await;
    assert_eq!(while_never_free(&shop, 0..20, fill(shop.nest(0), 0, |_| 0..20)).await, Ok(5));
    assert_eq!(shop.stored_coins(0).await, Some(1));
}

#[simulated::test(virtual_only)]
async fn a_closure_ends_that_finds_another_busy_bird_in_each_run() {
    let shop = shop(3).await;
    assert_eq!(while_never_free(&shop, 0..8, fill(shop.nest(0), 0, |run| [run])).await, Ok(5));
    assert_eq!((shop.stored_coins(3).await, shop.stored_coins(4).await), (None, Some(1)));
}

#[simulated::test(virtual_only)]
async fn sleeping_birds_are_found_on_a_slow_store() {
    let shop = shop(2).await;
    shop.store.memory.set_delay(SECOND / 5);
    fill(shop.nest(0), 2, |_| 200..220).await.unwrap();
    // By now the nest knows how slow its store is.
    assert_eq!(fill(shop.nest(0), 0, |_| 100..120).await, Ok(1), "it outlasts a lease");
    shop.store.memory.set_delay(SECOND * 3 / 4);
    assert_eq!(fill(shop.nest(0), 1, |run| [run]).await, Ok(9));
}

#[simulated::test(virtual_only)]
async fn carts_that_find_the_same_birds_in_different_orders_all_commit() {
    let shop = shop(3).await;
    shop.store.memory.set_delay(SOON / 8);
    let cart = |n: u32| (0..20).map(move |line| (n + line * (1 + n % 40)) % 41);
    let carts = (0..24).map(|n| fill(shop.nest(n as usize % 3), n, move |_| cart(n)));
    let runs = Vec::from_iter(join_all(carts).await.into_iter().map(Result::unwrap));
    assert!(runs.iter().all(|count| *count <= 21), "{runs:?}");
    let coins = join_all((0..41).map(|id| shop.stored_coins(id))).await;
    assert_eq!(coins.into_iter().flatten().sum::<i64>(), 24 * 20);
}

#[simulated::test(virtual_only)]
async fn a_hot_bird_that_is_only_found_shares_its_commits() {
    let shop = shop(3).await;
    shop.store.memory.set_delay(SOON / 4);
    let callers = join_all((0..64).map(async |caller| {
        for n in 6 * caller..6 * caller + 6 {
            fill(shop.nest(n as usize % 3), n, |_| [100 + n, HOT]).await.unwrap();
        }
    }));
    callers.await;
    let (rounds, members) = shop.rounds().await;
    println!("{rounds} rounds had {members} members");
    assert!(rounds + 384 - members < 40);
    assert_eq!(shop.stored_coins(HOT).await, Some(384));
}

#[simulated::test(virtual_only)]
async fn members_that_find_more_birds_than_a_round_takes_all_commit() {
    let shop = shop(1).await;
    let script = |n: u32| Vec::from_iter((0..20).map(|line| Act::Find(100 * n + line)));
    let scripts = Vec::from_iter((1..=60).map(script));
    let bought = shop.round(&Vec::from_iter(scripts.iter().map(Vec::as_slice))).await;
    assert_eq!(successes(&bought), [1; 60]);
    assert_eq!(shop.closure_runs::<60>().iter().max(), Some(&2));
}

#[simulated::test(virtual_only)]
async fn a_rush_on_a_found_bird_is_shed_without_an_effect() {
    let (flock, _) = town_with(1, |nest| nest.shed_after(SECOND / 5)).await;
    let [hot] = purses(flock.nest(0), [HOT]);
    hot.doze(3 * SECOND).await.unwrap();
    let filled = join_all((0..4).map(|n| fill(flock.nest(0), n, |_| [HOT]))).await;
    assert!(filled.contains(&Err(CallError::Busy)), "{filled:?}");
    assert_eq!(hot.coins().await, Ok(filled.iter().flatten().count() as i64));
}

#[simulated::test(virtual_only)]
async fn only_the_first_finder_of_a_stuck_bird_holds_others_for_it() {
    let shop = shop(1).await;
    shop.purse(2).doze(3 * SECOND).await.unwrap();
    let buyers = join_all((0..10).map(async |n| {
        sleep(n * SECOND / 5).await;
        shop.buy(FIRST + n, &[SELL, Act::Find(2)]).await
    }));
    let (bought, ()) = tokio::join!(buyers, async {
        sleep(SECOND / 2).await;
        for _ in 0..30 {
            let begun = Instant::now();
            shop.purse(HOT).coins().await.unwrap();
            assert!(begun.elapsed() < SOON);
            sleep(SOON).await;
        }
    });
    assert_eq!(successes(&bought), Vec::from_iter(1..=10));
    assert_eq!(fill(shop.nest(0), 0, |_| [2]).await, Ok(1));
}

#[simulated::test(virtual_only)]
async fn a_reader_that_misses_a_bird_restarts_no_other() {
    let (flock, _) = town_with(1, |nest| nest.species::<Turnstile>()).await;
    let turnstile = flock.nest(0).by_id::<Turnstile>(1).unwrap();
    let [purse] = purses(flock.nest(0), [1]);
    purse.doze(SECOND).await.unwrap();
    let read = turnstile.read_transaction().run(async |tx| {
        Outcome::Ok((tx.call(turnstile.pass()).await, tx.call(purse.coins()).await))
    });
    assert_eq!(read.await, Ok(Ok((1, 0))));
}
