//! Closures that read the store.

use std::cell::Cell;

use flock_actix::store::{Status, Store as _};
use flock_actix::transactions::Transact as _;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::shop::*;

const LIMIT: usize = 3;

async fn shop_with_view() -> Bench {
    let shop = Bench::with(2, |nest| nest.species::<Purse>().view::<Coins>()).await;
    shop.nest(0).view::<Coins>().filled().await.unwrap();
    shop
}

/// Ten buyers hold the hot purse, count the buyers that have a coin, and get one while there is room.
async fn rush(shop: &Bench, count: impl AsyncFn() -> usize) {
    let hot = shop.purse(HOT);
    let buy = async |buyer| {
        let own = shop.purse(buyer);
        let bought = own.transaction("buy", "key", &()).with(&hot).run(async |tx| {
            let has_room = count().await < LIMIT;
            if has_room {
                tx.call(own.add(1)).await?;
            }
            Outcome::Ok(has_room)
        });
        bought.await.unwrap().unwrap()
    };
    let bought = shop.together(join_all((FIRST..FIRST + 10).map(buy))).await;
    assert_eq!(bought.into_iter().filter(|has_room| *has_room).count(), LIMIT);
}

#[simulated::test]
async fn a_query_sees_every_earlier_transaction_on_the_held_birds() {
    let shop = shop_with_view().await;
    let buyers = || shop.nest(0).view::<Coins>().range(FIRST..);
    rush(&shop, async || buyers().count().await.unwrap() as usize).await;
}

#[simulated::test]
async fn so_does_a_query_that_bypasses_flock() {
    let shop = shop(2).await;
    let count = async || {
        // The way to a database.
        sleep(SOON / 10).await;
        let rows = shop.store.memory.list("test", "purse", None, 100).await.unwrap();
        let buyers = rows.iter().filter(|row| row.name.as_str() != "purse-1");
        buyers.filter(|row| row.status == Status::Live).count()
    };
    rush(&shop, count).await;
}

#[simulated::test]
async fn so_does_a_read_of_a_stored_state_beside_a_call() {
    let shop = shop(2).await;
    let hot = shop.purse(HOT);
    let read = async |buyer| {
        let read = shop.purse(buyer).transaction("read", "key", &()).with(&hot).run(async |tx| {
            let (added, stored) = tokio::join!(biased; tx.call(hot.add(1)), shop.stored_coins(HOT));
            Outcome::Ok(added? - stored.unwrap_or(0))
        });
        assert_eq!(read.await, Ok(Ok(1)));
    };
    shop.together(join_all((FIRST..FIRST + 5).map(read))).await;
}

#[simulated::test]
async fn a_bird_that_only_guards_a_query_is_checked_for_rivals() {
    let shop = shop_with_view().await;
    shop.purse(HOT).add(1).await.unwrap().unwrap();
    let runs = Cell::new(0);
    let guarded = shop.purse(FIRST).transaction("test", "key", &()).with(&shop.purse(HOT));
    let guarded = guarded.run(async |_| {
        shop.nest(0).view::<Coins>().partial().count().await.unwrap();
        if runs.replace(runs.get() + 1) == 0 {
            shop.store.overwrite(shop.store.row("purse-1").await.unwrap()).await;
        }
        Outcome::Ok(())
    });
    assert_eq!((guarded.await, runs.get()), (Ok(Ok(())), 2));
}

#[simulated::test]
async fn the_error_of_a_query_does_not_become_the_answer_of_the_key() {
    let (flock, _) = town(1).await;
    let nest = flock.nest(0);
    nest.view::<Coins>().filled().await.unwrap();
    let [purse] = purses(nest, [1]);
    let runs = Cell::new(0);
    let counted = purse.transaction("count", "key", &()).run(async |_| {
        flock.store().set_away(runs.replace(runs.get() + 1) == 0);
        let count = nest.view::<Coins>().count().await;
        flock.store().set_away(false);
        count.map_err(|error| error.to_string())
    });
    assert_eq!((counted.await, runs.get()), (Ok(Ok(0)), 2));
}
