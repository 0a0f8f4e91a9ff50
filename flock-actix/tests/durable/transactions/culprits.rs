//! One member's trouble fails no other member of its round.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use flock_actix::prelude::*;
use flock_actix::transactions::{Transact as _, TransactionRefusal};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::bench::*;
use crate::transactions::purse::*;
use crate::transactions::shop::Act::*;
use crate::transactions::shop::*;

/// Runs the second of three members, and checks that the others succeed. Returns how often each closure has run.
async fn between_two<T>(shop: &Bench, culprit: impl Future<Output = T>) -> (T, [usize; 3]) {
    let all = async { tokio::join!(biased; shop.buy(10, &[SELL]), culprit, shop.buy(12, &[SELL])) };
    let (first, outcome, last) = shop.together(all).await;
    assert_eq!(successes(&[first, last]), [1, 2]);
    (outcome, shop.closure_runs())
}

/// The same for a script that must have no effect.
async fn fail_between_two(acts: &[Act]) -> (CallError, [usize; 3]) {
    let shop = shop(2).await;
    let (bought, runs) = between_two(&shop, shop.buy(11, acts)).await;
    assert_eq!((shop.stored_coins(HOT).await, shop.purse(HOT).coins().await), (Some(2), Ok(2)));
    (bought.unwrap_err(), runs)
}

#[simulated::test(virtual_only)]
async fn a_member_that_gives_up_is_undone_in_place() {
    let abandoned = TransactionRefusal::Abandoned.into();
    assert_eq!(fail_between_two(&[SELL, Abandon]).await, (abandoned, [1, 2, 1]));
}

#[simulated::test(virtual_only)]
async fn no_member_gives_up_for_a_change_that_is_then_undone() {
    let shop = shop(2).await;
    let hot = shop.purse(HOT);
    let last_seat = shop.purse(11).transaction("buy", "key", &()).with(&hot).run(async |tx| {
        if tx.call(hot.coins()).await > 0 {
            tx.abandon().await;
        }
        tx.call(hot.add(1)).await
    });
    // The first member takes the seat, and its turn can't be stored.
    let both = async { tokio::join!(biased; shop.buy(10, &[SELL, Bloat(10)]), last_seat) };
    let (first, second) = shop.together(both).await;
    assert!(matches!(first, Err(CallError::NotEncodable(_))), "{first:?}");
    assert_eq!(second, Ok(Ok(1)));
}

#[simulated::test(virtual_only)]
async fn a_closure_that_panics_is_undone_in_place() {
    let shop = shop(2).await;
    let burst = AssertUnwindSafe(shop.buy(11, &[SELL, Panic])).catch_unwind();
    assert!(matches!(between_two(&shop, burst).await, (Err(_), [1, 1, 1])));
}

#[simulated::test(virtual_only)]
async fn a_method_that_panics_counts_against_its_caller() {
    assert_eq!(fail_between_two(&[SELL, Burst(11)]).await, (CallError::Crashed, [1, 3, 1]));
    assert_eq!(fail_between_two(&[SELL, Burst(HOT)]).await, (CallError::Crashed, [2, 3, 2]));
}

#[simulated::test(virtual_only)]
async fn a_round_repeats_without_a_member_whose_turn_cannot_be_stored() {
    for bird in [11, HOT] {
        let ended = fail_between_two(&[SELL, Bloat(bird)]).await;
        assert!(matches!(ended, (CallError::NotEncodable(_), [2, 2, 2])), "{bird}: {ended:?}");
    }
}

#[simulated::test(virtual_only)]
async fn a_slow_closure_leaves_the_round_and_succeeds_alone() {
    let shop = shop(2).await;
    let ended = between_two(&shop, shop.buy(11, &[SELL, Sleep(SECOND)])).await;
    assert_eq!(ended, (Ok(Ok(3)), [1, 2, 1]));
}

#[simulated::test(virtual_only)]
async fn the_wait_for_earlier_members_does_not_make_a_closure_slow() {
    let shop = shop(1).await;
    shop.round(&[&[SELL, Toil(SOON)][..]; 8]).await;
    assert_eq!((shop.rounds().await, shop.closure_runs()), ((1, 8), [1; 8]));
}

#[simulated::test(virtual_only)]
async fn a_member_that_is_dropped_or_no_longer_polled_loses_its_seat() {
    for (is_dropped, runs) in [(true, [1, 1, 1]), (false, [1, 2, 2])] {
        let shop = shop(2).await;
        let stalls = async {
            let mut bought = Box::pin(shop.buy(10, &[SELL, Sleep(SECOND)]));
            while shop.closure_runs() == [0] {
                tokio::time::timeout(SOON, &mut bought).await.unwrap_err();
            }
            (!is_dropped).then_some(bought)
        };
        let begun = tokio::time::Instant::now();
        let all =
            async { tokio::join!(biased; stalls, shop.buy(11, &[SELL]), shop.buy(12, &[SELL])) };
        let (rest, second, third) = shop.together(all).await;
        assert!(begun.elapsed() < 2 * SECOND);
        assert_eq!((successes(&[second, third]), shop.closure_runs()), (vec![1, 2], runs));
        if let Some(rest) = rest {
            assert_eq!(rest.await, Ok(Ok(3)));
        }
    }
}

#[simulated::test(virtual_only)]
async fn a_deadline_ends_only_its_own_transaction() {
    let shop = shop(2).await;
    let hasty = shop.purse(HOT).transaction("test", "key", &()).deadline(SOON);
    let hasty = hasty.run(async |tx| shop.act(&tx, &[SELL]).await);
    assert_eq!(between_two(&shop, hasty).await, (Err(CallError::TimedOut), [1, 0, 1]));
}

#[simulated::test(virtual_only)]
async fn a_late_call_of_a_member_that_has_left_joins_no_other_turn() {
    let shop = shop(1).await;
    let hot = shop.purse(HOT);
    let leaves = hot.transaction("test", "key", &()).run(async |tx| {
        let tx = Arc::new(tx);
        let stray = tx.clone();
        let call = hot.add(100);
        actix::spawn(async move {
            sleep(SOON / 2).await;
            stray.call(call).await
        });
        shop.act(&tx, &[Abandon]).await
    });
    let stays = shop.buy(11, &[SELL, Sleep(SOON), Read(HOT)]);
    assert_eq!(shop.together(async { tokio::join!(biased; leaves, stays) }).await.1, Ok(Ok(1)));
}

#[simulated::test(virtual_only)]
async fn a_locked_row_delays_only_the_member_that_names_it() {
    let shop = shop(2).await;
    *shop.store.locked.lock().unwrap() = Some("purse-11");
    let (ended, ()) = tokio::join!(between_two(&shop, shop.buy(11, &[SELL])), async {
        eventually(async || shop.stored_coins(HOT).await == Some(2)).await;
        *shop.store.locked.lock().unwrap() = None;
    });
    assert_eq!(ended, (Ok(Ok(3)), [2; 3]));
}

#[simulated::test(virtual_only)]
async fn a_round_does_not_wait_for_a_bird_that_has_got_stuck() {
    let shop = shop(2).await;
    let doze = async { shop.purse(FIRST).doze(2 * SECOND).await.unwrap() };
    let bought = shop.together_after(shop.buy_all(&[&[SELL][..]; 3]), doze).await;
    assert_eq!((bought, shop.closure_runs()), (vec![Ok(Ok(3)), Ok(Ok(1)), Ok(Ok(2))], [1; 3]));
}

#[simulated::test(virtual_only)]
async fn a_round_repeats_if_a_rival_has_changed_what_a_decline_has_read() {
    let shop = shop(1).await;
    shop.purse(2).add(5).await.unwrap().unwrap();
    let earlier = shop.store.row("purse-2").await.unwrap();
    shop.purse(2).add(1).await.unwrap().unwrap();
    shop.store.overwrite(earlier).await;
    assert_eq!(between_two(&shop, shop.buy(11, &[Read(2), Decline])).await, (Ok(Err(5)), [2; 3]));
}

#[simulated::test(virtual_only)]
async fn the_limits_on_bytes_and_birds_apply_to_each_member() {
    let large = shop(1).await;
    let bought = large.round(&[&[Scribble(10, 45), SELL], &[Scribble(11, 45), SELL]]).await;
    assert_eq!(successes(&bought), [1, 2]);

    let wide = shop(1).await;
    let [a, b, c] =
        [100, 200, 300].map(|first| Vec::from_iter((first..first + 90).map(Name).chain([SELL])));
    assert_eq!(successes(&wide.round(&[&a, &b, &c]).await), [1, 2, 3]);
    assert_eq!(wide.rounds().await, (1, 2));
}

#[simulated::test]
async fn no_number_of_panics_in_transactions_grounds_a_bird() {
    let shop = shop(2).await;
    for buyer in 100..110 {
        assert_eq!(shop.buy(buyer, &[Burst(HOT)]).await, Err(CallError::Crashed));
    }
    assert_eq!(shop.buy(FIRST, &[SELL]).await, Ok(Ok(1)));
}

#[simulated::test(virtual_only)]
async fn quick_transactions_wait_for_one_slow_one_however_many_queue() {
    let shop = shop(2).await;
    let scripts = [&[SELL, Sleep(SECOND)][..]; 20];
    let slow = shop.buy_all(&scripts);
    let quick = async {
        shop.diary.has("runs", 22).await;
        let begun = tokio::time::Instant::now();
        let bought = join_all((100..110).map(|buyer| shop.buy(buyer, &[SELL]))).await;
        (successes(&bought).len(), begun.elapsed() < 3 * SECOND)
    };
    let (slow, quick) = shop.together(async { tokio::join!(biased; slow, quick) }).await;
    assert_eq!((successes(&slow).len(), quick), (20, (10, true)));
}
