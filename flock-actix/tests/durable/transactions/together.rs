//! What commits together, what is undone, and what a key does.

use flock_actix::feeds::Follow;
use flock_actix::logs::LogReader;
use flock_actix::prelude::*;
use flock_actix::store::Store as _;
use flock_actix::transactions::Transact as _;
use flock_actix::turmoil::{Bug, plant};
use futures_util::future::join_all;
use serde_json::json;

use crate::bench::*;
use crate::transactions::purse::*;

#[simulated::test]
async fn all_that_a_turn_can_do_is_committed_or_undone_with_its_transaction() {
    let (flock, diary) = town(3).await;
    let [far] = ids_on(flock.nest(1));
    let [host, payer, guest] = purses(flock.nest(0), [far, 1, 2]);
    let mut events = host.follow(PurseCoinsMessage {}).await.unwrap();
    for (coins, outcome) in [(2 * CREDIT, Err("overdrawn".into())), (7, Ok(-7))] {
        let feast = host.transaction("test", coins.to_string(), &()).with(&payer).run(async |tx| {
            tx.call(host.celebrate(coins, guest.clone())).await?;
            let cost = tx.call(host.coins()).await;
            tx.call(payer.add(-cost)).await
        });
        assert_eq!(feast.await, Ok(outcome));
    }
    assert!(matches!(events.next().await, Some(Follow::Start { snapshot: 0, .. })));
    assert_eq!(events.next().await, Some(Follow::Event(7.into())));
    assert_eq!(diary.lines(&format!("hatched {far}")).len(), 1, "it was undone in place");
    flock.advance(2 * HOUR).await;
    assert_eq!(diary.lines("effect"), ["effect: toast 7", "effect: reminded"]);

    let mut flock = flock;
    flock.restart_all().await;
    let nest = flock.nests().next().unwrap();
    let [host, payer, guest] = purses(nest, [far, 1, 2]);
    assert_eq!(coins_of([&host, &payer, &guest]).await, [7, -7, 7]);
    assert_eq!(host.notes().await, Ok(1));
    assert_eq!(LogReader::<i64>::new(&host, "lines").last_page(9).await.unwrap().items, [7]);
    nest.view::<Coins>().filled().await.unwrap();
    let rows = nest.view::<Coins>().page(9).await.unwrap().rows;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.coins)), [-7, 7, 7]);
}

#[simulated::test]
async fn a_key_keeps_its_first_result_also_an_error_and_belongs_to_one_request() {
    let (flock, _) = town(2).await;
    let [a, b] = purses(flock.nest(0), [1, 2]);
    assert_eq!(pay("much", &a, &b, 1500).await, Ok(Err("overdrawn".into())));
    a.add(1000).await.unwrap().unwrap();
    assert_eq!(pay("much", &a, &b, 1500).await, Ok(Err("overdrawn".into())));
    assert_eq!(pay("much", &a, &b, 1).await, Err(CallError::KeyReused));
    let refund = a.transaction("refund", "much", &1500).run(async |tx| tx.call(a.add(1)).await);
    assert_eq!(refund.await, Err(CallError::KeyReused));
    assert_eq!(a.add(1).once("much").await, Err(CallError::KeyReused));

    flock.store().lose_answers(2);
    let repeats = join_all((0..6).map(async |n| {
        let [a, b] = purses(flock.nest(n % 2), [1, 2]);
        pay("twins", &a, &b, 10).await
    }));
    assert_eq!(repeats.await, vec![Ok(Ok(990)); 6]);
    assert_eq!(coins_of([&a, &b]).await, [990, 10]);

    for request in [json!({"coins": 1}), json!({"coins": 1, "since_a_deploy": null})] {
        let added =
            b.transaction("test", "grown", &request).run(async |tx| tx.call(b.add(1)).await);
        assert_eq!(added.await, Ok(Ok(11)));
    }
}

#[simulated::test(virtual_only)]
async fn a_bird_that_is_only_read_finds_a_commit_that_it_has_missed() {
    let bench = Bench::with(1, |nest| nest.species::<Purse>()).await;
    let [purse] = purses(bench.nest(0), [1]);
    purse.add(1).await.unwrap().unwrap();
    let missed = bench.store.row("purse-1").await.unwrap();
    purse.add(1).await.unwrap().unwrap();
    bench.store.overwrite(missed).await;
    assert_eq!(purse.coins().await, Ok(2));
    eventually(async || purse.coins().await == Ok(1)).await;
}

#[simulated::test]
async fn a_panic_undoes_all_and_grounds_no_bird() {
    let (flock, _) = town(2).await;
    let [a, b] = purses(flock.nest(0), [1, 2]);
    let burst = a.transaction("test", "key", &()).with(&b).run(async |tx| {
        tx.call(a.add(1)).await?;
        tx.call(b.add(1)).await?;
        tx.call(b.burst()).await;
        Outcome::Ok(())
    });
    assert_eq!(burst.await, Err(CallError::Crashed));
    assert_eq!(coins_of([&a, &b]).await, [0, 0]);
}

#[simulated::test]
async fn neither_a_plain_field_nor_a_timer_outlives_an_undoing() {
    let (flock, diary) = town(2).await;
    let [purse] = purses(flock.nest(0), [1]);
    let numbers = flock.nest(0).by_id::<Numbers>(1).unwrap();
    let mut drawn = Vec::new();
    for price in [1, 2 * CREDIT, 2] {
        let bill =
            purse.transaction("test", price.to_string(), &()).with(&numbers).run(async |tx| {
                let number = tx.call(numbers.draw()).await;
                tx.call(purse.ring_soon()).await;
                tx.call(purse.add(-price)).await.and(Ok(number))
            });
        drawn.extend(bill.await.unwrap());
        diary.has("rang", drawn.len()).await;
        // Gives a timer that should have been undone the time to ring.
        tokio::time::sleep(SOON).await;
    }
    assert_eq!(drawn, [1, 2]);
    assert_eq!(diary.lines("rang").len(), 2);
}

#[simulated::test]
async fn a_deletion_takes_part_and_a_waiting_transaction_gets_the_next_bird() {
    let (flock, diary) = town(2).await;
    let [old, new, payer] = purses(flock.nest(0), [1, 2, 3]);
    old.add(9).await.unwrap().unwrap();
    let merge = || {
        old.transaction("test", "merge", &()).with(&new).run(async |tx| {
            let coins = tx.call(old.close()).await;
            diary.note("closed");
            diary.has("waits", 1).await;
            tx.call(new.add(coins)).await
        })
    };
    let late = async {
        diary.has("closed", 1).await;
        let mut paid = Box::pin(pay("late", &payer, &old, 1));
        assert!(is_held(&mut paid).await);
        diary.note("waits");
        paid.await
    };
    assert_eq!(tokio::join!(merge(), late), (Ok(Ok(9)), Ok(Ok(-1))));
    assert_eq!(merge().await, Ok(Ok(9)));
    assert_eq!(coins_of([&old, &new]).await, [1, 9]);
}

#[simulated::test]
async fn a_rivals_change_is_seen_also_by_a_bird_that_only_reads() {
    let bench = Bench::with(1, |nest| nest.species::<Purse>()).await;
    let [a, b] = purses(bench.nest(0), [1, 2]);
    b.add(5).await.unwrap().unwrap();
    let earlier = bench.store.row("purse-2").await.unwrap();
    for transaction in [a.read_transaction(), a.transaction("test", "key", &())] {
        b.add(1).await.unwrap().unwrap();
        bench.store.overwrite(earlier.clone()).await;
        let read = transaction.with(&b).run(async |tx| Err::<(), _>(tx.call(b.coins()).await));
        assert_eq!(read.await, Ok(Err(5)));
    }
}

#[simulated::test]
async fn a_job_pays_once_and_gives_up_before_its_key_can_be_forgotten() {
    let brief: fn(_) -> _ = |nest: flock_actix::Builder| nest.keep_keys_for(HOUR);
    let usual: fn(_) -> _ = |nest| nest;
    let mut cases = vec![(usual, None, "paid: Ok(Ok(-5))", 5), (brief, None, "paid: Err(true)", 5)];
    if flock_actix::turmoil::is_simulated() {
        cases.push((brief, Some(Bug::AgelessKeys), "paid: Ok(Ok(-10))", 10));
    }
    for (keys, bug, result, paid) in cases {
        plant(bug);
        let (flock, diary) = town_with(1, keys).await;
        let [a, b] = purses(flock.nest(0), [1, 2]);
        a.pay_later(2).await.unwrap().unwrap();
        flock.advance(3 * HOUR).await;
        assert_eq!(diary.lines("paid"), [result]);
        assert_eq!(coins_of([&a, &b]).await, [-paid, paid]);
    }
}

#[simulated::test]
async fn only_a_flock_with_the_stored_note_fences_after_a_death() {
    let mut bench = Bench::with(3, |nest| nest.species::<Purse>()).await;
    for (nest, has_note) in [(2, false), (1, true)] {
        let [purse] = purses(bench.nest(0), ids_on(bench.nest(nest)));
        purse.add(1).await.unwrap().unwrap();
        if has_note {
            bench.store.note(b"x", &[1]).await;
            // For half a second, a nest relies on having found no note.
            tokio::time::sleep(25 * SOON).await;
        }
        let before = bench.store.row(purse.name().as_str()).await.unwrap();
        bench.flock.kill(nest).await;
        eventually(async || purse.coins().await.is_ok()).await;
        let after = bench.store.row(purse.name().as_str()).await.unwrap();
        assert_eq!(after.stamp != before.stamp, has_note);
    }
}

#[simulated::test]
async fn a_receipt_has_its_stored_form() {
    let (flock, _) = town(1).await;
    let [a, b] = purses(flock.nest(0), [1, 2]);
    pay("key", &a, &b, 5).await.unwrap().unwrap();
    let wanted = [(a.name().clone(), "kkey".into())];
    let receipt = flock.store().receipts("test", &wanted).await.unwrap().remove(0).unwrap();
    assert_eq!(receipt, &b"\x1f9\x93\x92\xbc\x10\xd4\xdb\0\xc1\x02\x81\xa2Ok\xfb"[..]);
}
