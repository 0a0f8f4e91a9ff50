//! The events of a durable bird go out only after their commit.

use flock_actix::calls::CallError;

use crate::bench::{bird_on, catch_up, eventually, flock, metric, next, soon};
use crate::birds::{Add, AddAnd, Count, Ledger};

#[simulated::test]
async fn an_event_waits_for_its_commit() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut follower = soon(ledger[0].follow(Count)).await.unwrap();
    assert_eq!(next(&mut follower).await, "start 0");
    flock.store().set_away(true);
    let _adding = ledger[1].send(Add(1, 0)).at_once();
    let failed_commits = r#"flock_store_errors_total{operation="commit"}"#;
    eventually(async || metric(flock.nest(0), failed_commits).await > 0).await;
    tokio::select! {
        biased;
        item = follower.next() => panic!("{item:?} came before the commit"),
        () = std::future::ready(()) => {}
    }
    flock.store().set_away(false);
    assert_eq!(next(&mut follower).await, "1");
}

#[simulated::test]
async fn the_event_of_a_turn_that_is_undone_never_goes_out() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut follower = soon(ledger[1].follow(Count)).await.unwrap();
    let added = ledger[0].send(Add(1, 0)).at_once();
    assert_eq!(ledger[0].send(AddAnd::Panic).await, Err(CallError::Crashed));
    assert_eq!(added.await, Ok(1));
    for expected in ["start 0", "1", "start 1"] {
        assert_eq!(next(&mut follower).await, expected);
    }
}

#[simulated::test]
async fn a_follower_that_begins_between_a_turn_and_its_commit_gets_the_change_once() {
    let flock = flock(2).await;
    let ledger = bird_on::<Ledger>(&flock, 0);
    let mut first = soon(ledger[0].follow(Count)).await.unwrap();
    flock.store().set_delay(std::time::Duration::from_millis(100));
    let added = ledger[0].send(Add(2, 0)).at_once();
    let mut second = soon(ledger[1].follow(Count)).await.unwrap();
    assert_eq!((added.await, ledger[0].send(Add(1, 0)).await), (Ok(2), Ok(3)));
    assert_eq!([next(&mut second).await, next(&mut second).await], ["start 2", "3"]);
    assert_eq!(catch_up(&mut first, None, 3).await, 1);
}
