//! Transactions that share a round keep their own keys, answers and undoing.

use flock_actix::feeds::Follow;
use flock_actix::prelude::*;
use flock_actix::transactions::{Transact as _, TransactionRefusal};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::bench::*;
use crate::transactions::escapes::discard_keys;
use crate::transactions::purse::*;
use crate::transactions::shop::Act::*;
use crate::transactions::shop::*;
use crate::transactions::waits::frozen_hog;

#[simulated::test(virtual_only)]
async fn members_share_one_commit_and_an_error_undoes_only_its_own_turn() {
    let shop = shop(3).await;
    let scripts: [&[_]; _] =
        [&[SELL], &[Add(2, 5), Tip(3), SELL, Decline], &[Tip(3), SELL], &[Read(2)]];
    let answers = [Ok(Ok(1)), Ok(Err(2)), Ok(Ok(2)), Ok(Ok(0))];
    assert_eq!(shop.round(&scripts).await, answers);
    assert_eq!(shop.round(&scripts).await, answers, "each has its receipt");
    assert_eq!((shop.rounds().await, shop.closure_runs()), ((1, 4), [1; 4]));
    assert_eq!((shop.stored_coins(HOT).await, shop.stored_coins(2).await), (Some(2), None));
    assert_eq!(shop.purse(3).coins().await, Ok(1111));
}

#[simulated::test(virtual_only)]
async fn all_birds_see_the_members_in_one_order() {
    let shop = shop(2).await;
    let bought =
        shop.round(&[&[SELL, Sleep(SOON), Add(2, 1)], &[Name(2)], &[Add(2, 1), SELL]]).await;
    assert_eq!((bought, shop.closure_runs()), (vec![Ok(Ok(1)), Ok(Ok(0)), Ok(Ok(2))], [1; 3]));
}

#[simulated::test(virtual_only)]
async fn no_decline_read_or_event_leaves_before_the_commit() {
    let shop = shop(2).await;
    let hot = shop.purse(HOT);
    let mut events = hot.follow(PurseCoinsMessage {}).await.unwrap();
    events.next().await;
    let buyers = async {
        tokio::join!(biased; shop.buy(10, &[Chime]), shop.buy(11, &[SELL]), async {
            assert_eq!(shop.buy(12, &[Read(HOT), Decline]).await, Ok(Err(1)));
            shop.diary.note("answered");
        }, async {
            let read = hot.read_transaction().run(async |tx| shop.act(&tx, &[Read(HOT)]).await);
            if read.await != Ok(Ok(0)) {
                shop.diary.note("answered");
            }
        })
    };
    let round = shop.together_after(buyers, async { shop.store.set(Commits::Wait) });
    let _ = tokio::join!(round, async {
        shop.store.holds().await;
        assert!(is_held(&mut Box::pin(events.next())).await);
        assert_eq!(shop.diary.lines("answered").len(), 0);
        shop.store.set(Commits::default());
    });
    assert_eq!(events.next().await, Some(Follow::Event(0.into())));
    assert_eq!(events.next().await, Some(Follow::Event(1.into())));
}

#[simulated::test(virtual_only)]
async fn a_decline_writes_only_the_birds_that_it_has_called_and_the_one_with_its_key() {
    let shop = shop(2).await;
    let written = || {
        let writes = shop.store.last.lock().unwrap();
        let mut names = Vec::from_iter(writes.iter().map(|write| write.row.name.to_string()));
        names.sort();
        names
    };
    let script = &[Name(2), Read(3), Decline][..];
    shop.buy(9, script).await.unwrap().unwrap_err();
    assert_eq!(written(), ["purse-3", "purse-9"]);
    shop.round(&[script; 2]).await;
    assert_eq!(written(), ["purse-10", "purse-11", "purse-3"]);
}

#[simulated::test(virtual_only)]
async fn a_retry_that_waits_beside_its_first_attempt_has_no_effect() {
    let shop = shop(2).await;
    let bought = shop.together(join_all([10, HOT, 10, HOT].map(|id| shop.buy(id, &[SELL])))).await;
    assert_eq!(bought, [1, 2, 1, 2].map(|number| Ok(Ok(number))));
    assert_eq!(shop.stored_coins(HOT).await, Some(2));
}

#[simulated::test(virtual_only)]
async fn readers_share_a_hold_without_a_commit_and_one_that_writes_is_refused() {
    let shop = shop(2).await;
    let read = async |act| {
        shop.purse(HOT).read_transaction().run(async |tx| shop.act(&tx, &[act]).await).await
    };
    let refused = Err(TransactionRefusal::ReadOnly("purse-1".into()).into());
    let answers = shop.together(join_all([Tip(2), SELL, Read(HOT)].map(&read))).await;
    assert_eq!(answers, [Ok(Ok(0)), refused, Ok(Ok(0))]);
    shop.together(join_all([Tip(2), Read(HOT), Tip(2)].map(&read))).await;
    eventually(async || shop.purse(2).coins().await == Ok(3333)).await;
    assert_eq!(shop.store.row("purse-1").await, None);
}

#[simulated::test(virtual_only)]
async fn those_after_a_deletion_get_the_next_bird() {
    let shop = shop(2).await;
    let bought =
        shop.round(&[&[SELL], &[Close(HOT), Decline], &[Close(HOT)], &[Add(HOT, 7)]]).await;
    assert_eq!(bought, [Ok(Ok(1)), Ok(Err(1)), Ok(Ok(1)), Ok(Ok(7))]);
    assert_eq!((shop.stored_coins(HOT).await, shop.closure_runs()), (Some(7), [1, 1, 1, 2]));
}

#[simulated::test]
async fn a_plain_field_skips_no_number_however_many_decline() {
    let shop = shop(2).await;
    let bought = shop.round(&[&[Draw][..], &[Draw, Decline]].repeat(12)).await;
    assert!(bought.iter().all(Result::is_ok), "{bought:?}");
    assert_eq!(successes(&bought), Vec::from_iter(1..=12));
    assert!(
        shop.closure_runs::<24>().iter().all(|runs| *runs <= 4),
        "{:?}",
        shop.closure_runs::<24>()
    );
}

#[simulated::test(virtual_only)]
async fn a_member_from_before_an_erasure_is_refused_beside_a_later_one() {
    let shop = shop(2).await;
    shop.purse(2).add(1).await.unwrap().unwrap();
    let hot = shop.purse(HOT);
    let hog = frozen_hog(&hot, &shop.diary).await;
    let mut early = Box::pin(shop.buy(10, &[Add(2, 5)]));
    assert!(is_held(&mut early).await);
    shop.nest(0).erase("purse-2").await.unwrap();
    let mut late = Box::pin(shop.buy(11, &[Add(2, 7)]));
    assert!(is_held(&mut late).await);
    drop(hog);
    assert_eq!(tokio::join!(early, late), (Err(CallError::NoSuchBird), Ok(Ok(7))));
}

#[simulated::test(virtual_only)]
async fn a_restore_discards_only_the_members_that_have_changed_its_bird() {
    let shop = shop(1).await;
    let scripts: [&[_]; _] = [&[SELL], &[Read(HOT)], &[SELL, Decline]];
    shop.round(&scripts).await;
    discard_keys(&shop.store, &shop.purse(HOT)).await;
    assert_eq!(shop.buy_all(&scripts).await, [Err(CallError::Discarded), Ok(Ok(1)), Ok(Err(2))]);
}

#[simulated::test(virtual_only)]
async fn a_try_does_not_wait_for_a_bird_that_is_held() {
    let shop = shop(2).await;
    let [wallet] = purses(shop.nest(1), [FIRST]);
    let hog = frozen_hog(&wallet, &shop.diary).await;
    let begun = std::cell::Cell::new(Instant::now());
    let buyers = async {
        tokio::join!(biased; shop.buy(FIRST, &[SELL]), async {
            assert_eq!(shop.buy(11, &[SELL]).await, Ok(Ok(1)));
            assert!(begun.get().elapsed() < 2 * SOON);
            drop(hog);
        })
    };
    assert_eq!(shop.together_after(buyers, async { begun.set(Instant::now()) }).await.0, Ok(Ok(2)));
}

#[simulated::test]
async fn a_member_gets_a_second_bird_that_is_never_free() {
    let shop = shop(2).await;
    let crowd = join_all((0..6).map(async |caller| {
        let [busy] = purses(shop.nest(caller % 2), [HOT + caller as u32 % 2]);
        for round in 0..u64::MAX {
            let held = busy.transaction("test", format!("{caller} {round}"), &()).run(async |tx| {
                tx.call(busy.coins()).await;
                sleep(SOON).await;
                Outcome::Ok(())
            });
            held.await.unwrap().unwrap();
        }
    }));
    tokio::select! {
        biased;
        _ = crowd => {}
        bought = async {
            sleep(SECOND).await;
            shop.buy(FIRST, &[SELL, Add(2, 1)]).await
        } => assert_eq!(bought, Ok(Ok(1))),
    }
}

#[simulated::test(virtual_only)]
async fn a_transaction_with_many_busy_birds_soon_waits_for_all() {
    let shop = shop(1).await;
    let busy: [_; 100] = purses(shop.nest(0), std::array::from_fn(|index| index as u32));
    let crowd = join_all(busy.iter().zip(0..).map(async |(purse, number)| {
        for round in 0..u32::MAX {
            let held = purse.transaction("test", format!("{round}"), &()).run(async |tx| {
                tx.call(purse.coins()).await;
                sleep(SOON).await;
                Outcome::Ok(())
            });
            held.await.unwrap().unwrap();
            sleep(SOON * ((number * 7 + round * 13) % 97) / 10).await;
        }
    }));
    let audit = async {
        sleep(SECOND).await;
        let audit = busy.iter().fold(busy[0].read_transaction(), |all, purse| all.with(purse));
        let begun = tokio::time::Instant::now();
        assert_eq!(audit.run(async |_| Outcome::Ok(())).await, Ok(Ok(())));
        begun.elapsed()
    };
    tokio::select! {
        biased;
        _ = crowd => {}
        took = audit => assert!(took < 2 * SECOND, "{took:?}"),
    }
}

#[simulated::test]
async fn what_a_member_has_spawned_runs_although_the_next_one_declines() {
    let shop = shop(2).await;
    assert_eq!(shop.round(&[&[Spawn], &[Spawn, Decline]]).await, [Ok(Ok(0)), Ok(Err(0))]);
    shop.diary.has("spawned", 1).await;
}
