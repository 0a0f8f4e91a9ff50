//! Neither a reminder nor an answer leaves before its commit.

use std::time::Duration;

use flock_actix::calls::CallError;

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;
use crate::till::*;

#[simulated::test]
async fn a_reminder_fires_only_when_its_turn_is_committed_and_before_the_next_call_replaces_it() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    let order = || list.send(Do(vec![Remind(1, Duration::ZERO)])).deadline(PATIENCE).at_once();
    bench.store.set(Commits::Wait);
    let first = order();
    bench.store.holds().await;
    let mut second = order();
    assert!(is_held(&mut second).await);
    assert_eq!(bench.diary.lines("fired"), [""; 0]);
    bench.store.set(Commits::Pass);
    assert_eq!((first.await, second.await), (Ok(vec![]), Ok(vec![1])));
    eventually(async || read(&list).await == [1, 1]).await;
}

#[simulated::test]
async fn calls_behind_a_reminder_that_waits_for_a_failing_store_get_the_stores_error() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    bench.store.set(Commits::Fail);
    list.do_send(Do(vec![Remind(1, Duration::ZERO)]));
    eventually(async || bench.metric("flock_store_up").await == 0.0).await;
    assert!(matches!(push(&list, 2).await, Err(CallError::NotStored { .. })));
    bench.store.set(Commits::Pass);
    eventually(async || run(&list, []).await == Ok(vec![1])).await;
}

#[simulated::test]
async fn no_answer_leaves_while_another_call_holds_the_guard_of_the_state() {
    let mut bench = Bench::new(1).await;
    let till = bench.till(0, 1);
    let recount = till.send(Recount(true)).deadline(PATIENCE).at_once();
    bench.diary.has("recounts", 1).await;
    let mut add = till.send(Ring::Add(1)).deadline(PATIENCE).at_once();
    assert!(is_held(&mut add).await);
    bench.diary.note("go on");
    assert_eq!((recount.await, add.await), (Ok(()), Ok(1)));
    bench.flock.restart_all().await;
    assert_eq!(ring(&bench.till(0, 1), Ring::Count).await, Ok(1));
}

#[simulated::test]
async fn a_future_that_writes_after_its_instance_has_crashed_fails_its_call() {
    let bench = Bench::new(1).await;
    let till = bench.till(0, 1);
    let recount = till.send(Recount(false)).deadline(PATIENCE).at_once();
    bench.diary.has("recounts", 1).await;
    assert_eq!(ring(&till, Ring::Panic).await, Err(CallError::Crashed));
    bench.diary.note("go on");
    assert_eq!(recount.await, Err(CallError::Crashed));
}
