//! Many callers on one bird: rounds are full, other work goes on, and excess load is shed.

use std::cell::Cell;

use flock_actix::prelude::*;
use flock_actix::transactions::Transact as _;
use flock_actix::watching::Problem;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::shop::*;

/// Adds a coin to each purse. The first keeps the key.
async fn book(nest: &Flock, key: u32, ids: &[u32]) -> Result<(), CallError> {
    let all = Vec::from_iter(ids.iter().map(|id| nest.by_id::<Purse>(id).unwrap()));
    let booked = all[0].transaction("book", key.to_string(), &()).with_all(&all).run(async |tx| {
        for purse in &all {
            tx.call(purse.add(1)).await?;
        }
        Outcome::Ok(())
    });
    booked.await.map(Result::unwrap)
}

/// Has 64 callers go round three nests. Returns the transactions for each commit on a busy bird.
async fn members_per_commit(ids: fn(u32) -> Vec<u32>) -> f64 {
    const TRANSACTIONS: u32 = 384;
    let shop = shop(3).await;
    shop.store.memory.set_delay(SOON / 4);
    let next = Cell::new(0);
    let callers = join_all((0..64).map(async |caller| {
        for nest in caller..caller + TRANSACTIONS as usize / 64 {
            let n = next.replace(next.get() + 1);
            book(shop.nest(nest % 3), n, &ids(n)).await.unwrap();
        }
    }));
    callers.await;
    let (rounds, members) = shop.rounds().await;
    println!("{rounds} rounds had {members} of {TRANSACTIONS} transactions");
    f64::from(TRANSACTIONS) / f64::from(rounds + TRANSACTIONS - members)
}

const fn scattered(n: u32) -> u32 {
    (n * n + 7).wrapping_mul(0x9e37_79b9) >> 12
}

#[simulated::test(virtual_only)]
async fn rounds_are_full_with_a_hot_branch_warm_tellers_and_sleeping_accounts() {
    assert!(members_per_commit(|n| vec![1000 + n, 30 + scattered(n) % 10, 2]).await > 12.0);
}

#[simulated::test(virtual_only)]
async fn ten_branches_with_their_tellers_still_share_commits() {
    let ids = |n| vec![1000 + n, 300 + scattered(n) / 10 % 100, 20 + scattered(n) % 10];
    assert!(members_per_commit(ids).await > 1.5);
}

#[simulated::test(virtual_only)]
async fn rounds_are_full_with_a_hot_item_in_the_middle_of_a_cart() {
    let ids = |n| vec![5000 + n, 2000 + scattered(n) % 999, 3, 1000 + n];
    assert!(members_per_commit(ids).await > 12.0);
}

#[simulated::test(virtual_only)]
async fn a_sale_of_50_units_to_200_buyers_takes_a_few_commits() {
    let shop = shop(3).await;
    shop.store.memory.set_delay(SECOND / 10);
    let sold = join_all((0..200).map(async |n| {
        let [order, item, platform, seller] =
            purses(shop.nest(n as usize % 3), [3000 + n, 2, 4, 5]);
        let sale = order.transaction("buy", "key", &()).with_all([&item, &platform, &seller]);
        let sold = sale.run(async |tx| {
            tx.call(item.add(-CREDIT / 50)).await?;
            tx.call(seller.add(1)).await?;
            tx.call(platform.add(1)).await
        });
        sold.await.unwrap()
    }));
    assert_eq!(sold.await.iter().flatten().count(), 50);
    let (rounds, members) = shop.rounds().await;
    println!("{rounds} rounds had {members} buyers");
    assert!(rounds + 200 - members <= 15);
}

#[simulated::test(virtual_only)]
async fn calls_jobs_and_the_inbox_get_their_turn_beside_a_full_queue() {
    let (flock, diary) = town(1).await;
    let [hot, guest] = purses(flock.nest(0), [HOT, 2]);
    let commit = SECOND / 10;
    flock.store().set_delay(commit);
    let crowd = join_all((0..100).map(async |caller| {
        for key in 0..25 {
            book(flock.nest(0), key, &[100 + caller, HOT]).await.unwrap();
        }
    }));
    let others = async {
        eventually(async || hot.coins().await.unwrap() > 0).await;
        let begun = Instant::now();
        hot.coins().await.unwrap();
        hot.celebrate(7, guest).await.unwrap().unwrap();
        hot.remind_now().await.unwrap().unwrap();
        let row = hot.jot().into_inbox_row().unwrap();
        for _ in 0..3 {
            flock.store().insert_into_inbox("test", &row.bird, row.method, &row.args).commit();
        }
        diary.has("effect", 5).await;
        assert!(begun.elapsed() < 30 * commit, "{:?}", begun.elapsed());
    };
    tokio::select! {
        biased;
        _ = crowd => panic!("other work has waited until the crowd was gone"),
        () = others => {}
    }
}

/// The bird that health names, and whether its transactions are shed.
fn crowded(nest: &Flock) -> Option<(String, bool)> {
    nest.health().problems.iter().find_map(|problem| match problem {
        Problem::TransactionsQueue { bird, is_shedding, .. } => {
            assert!(problem.to_string().contains(bird.as_str()));
            Some((bird.to_string(), *is_shedding))
        }
        _ => None,
    })
}

#[simulated::test(virtual_only)]
async fn a_rush_on_one_bird_is_shed_without_an_effect_and_spares_other_transactions() {
    let (flock, _) = town_with(1, |nest| nest.shed_after(SECOND * 2 / 5)).await;
    let nest = flock.nest(0);
    let [hot] = purses(nest, [HOT]);
    flock.store().set_delay(SECOND / 10);
    let rush = join_all((0..600).map(async |n| book(nest, n, &[100 + n, HOT]).await));
    let patient = hot.transaction("test", "key", &()).wait_when_full();
    let (rush, patient, ()) = tokio::join!(
        rush,
        async {
            sleep(SECOND / 2).await;
            patient.run(async |tx| tx.call(hot.add(0)).await).await
        },
        async {
            for key in 0..8 {
                book(nest, key, &[2, 3]).await.unwrap();
            }
        }
    );
    assert!(
        patient.is_ok()
            && rush.iter().all(|outcome| matches!(outcome, Ok(()) | Err(CallError::Busy)))
    );
    let served = rush.iter().flatten().count();
    assert!((64..500).contains(&served), "{served}");
    assert_eq!(hot.coins().await, Ok(served as i64));
    assert_eq!(crowded(nest), Some(("purse-1".into(), true)));
    eventually(async || crowded(nest).is_none()).await;
}

#[simulated::test]
async fn health_names_a_bird_with_a_long_queue_without_shedding() {
    let shop = shop(1).await;
    let is_named = eventually(async || crowded(shop.nest(0)) == Some(("purse-1".into(), false)));
    shop.together_after(shop.buy_all(&[&[SELL][..]; 2]), is_named).await;
    assert_eq!(crowded(shop.nest(0)), None);
}

#[simulated::test(virtual_only)]
async fn even_a_short_queue_is_shed_if_its_bird_is_stuck() {
    let (flock, _) = town_with(1, |nest| nest.shed_after(SECOND / 5)).await;
    purses(flock.nest(0), [HOT])[0].doze(2 * SECOND).await.unwrap();
    let booked = join_all((0..3).map(|key| book(flock.nest(0), key, &[HOT]))).await;
    assert_eq!(booked, vec![Err(CallError::Busy); 3]);
}
