//! A call that changes nothing creates no bird. Only its key remains.

use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::calls::CallError;
use flock_actix::store::{Status, Store};

use crate::bench::{Bench, PATIENCE, eventually, push};
use crate::birds::{Do, List, Step};
use crate::buyer::{Buyer, BuyerCalls, Op};
use crate::clerk::{self, Clerk, settled, tell};

async fn keyed_read(list: &BirdRef<List>, key: &str) -> Result<Vec<u64>, CallError> {
    list.send(Do(Vec::new())).once(key).deadline(PATIENCE).await
}

#[simulated::test]
async fn a_keyed_read_of_an_unknown_or_erased_id_stores_only_its_key() {
    let mut bench = Bench::new(1).await;
    push(&bench.list(0, 2), 1).await.unwrap();
    bench.nest(0).delete("list-2").await.unwrap();
    for id in [1, 2] {
        for key in ["a", "b"] {
            assert_eq!(keyed_read(&bench.list(0, id), key).await, Ok(vec![]));
        }
    }
    assert_eq!(bench.nest(0).stored_birds::<List>(None, 10).await.unwrap(), []);
    assert_eq!(push(&bench.list(0, 1), 7).await, Ok(vec![7]));
    bench.flock.restart_all().await;
    assert_eq!(push(&bench.list(0, 2), 8).await, Ok(vec![8]));
    assert_eq!(push(&bench.list(0, 1), 9).await, Ok(vec![7, 9]));
    for id in [1, 2] {
        assert_eq!(keyed_read(&bench.list(0, id), "a").await, Ok(vec![]));
    }
}

#[simulated::test]
async fn a_keyed_error_and_a_message_without_changes_create_no_bird() {
    let bench = Bench::with_buyers(1, |nest| nest).await;
    assert!(bench.buyer(1).apply(vec![Op::Fail]).once("a").await.unwrap().is_err());
    assert_eq!(bench.nest(0).stored_birds::<Buyer>(None, 10).await.unwrap(), []);
    tell(&bench.clerk(0, 1), [clerk::Op::Send(2, Vec::new())]).await;
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, []);
    let clerks = bench.nest(0).stored_birds::<Clerk>(None, 10).await.unwrap();
    assert_eq!(clerks.iter().map(|clerk| clerk.name.as_str()).collect::<Vec<_>>(), ["clerk-1"]);
}

#[simulated::test]
async fn a_keyed_read_leaves_a_stopped_bird_as_it_is() {
    let bench = Bench::new(1).await;
    push(&bench.list(0, 1), 1).await.unwrap();
    bench.nest(0).stop("list-1").await.unwrap();
    bench.all_asleep().await;
    let before = bench.store.row("list-1").await.unwrap();
    assert_eq!(keyed_read(&bench.list(0, 1), "a").await, Ok(vec![1]));
    let after = bench.store.row("list-1").await.unwrap();
    assert_eq!((after.status, after.record), (Status::Stopped, before.record));
    assert_eq!(push(&bench.list(0, 1), 2).await, Ok(vec![1, 2]));
    assert_eq!(bench.store.row("list-1").await.unwrap().status, Status::Live);
}

#[simulated::test]
async fn a_bird_without_a_row_can_change_after_its_marker_has_expired() {
    let bench = Bench::new(1).await;
    assert_eq!(keyed_read(&bench.list(0, 1), "a").await, Ok(vec![]));
    tokio::time::sleep(Duration::from_millis(10)).await;
    bench.store.expire("test", Duration::ZERO).await.unwrap();
    assert_eq!(bench.store.row("list-1").await, None);
    assert_eq!(push(&bench.list(0, 1), 1).await, Ok(vec![1]));
    assert_eq!(bench.metric("flock_superseded_total").await, 0.0);
}

#[simulated::test]
async fn two_instances_without_a_row_do_not_both_handle_one_key() {
    let bench = Bench::new(2).await;
    bench.partition().await;
    assert_eq!(keyed_read(&bench.list(1, 1), "other").await, Ok(vec![]));
    assert_eq!(keyed_read(&bench.list(0, 1), "a").await, Ok(vec![]));
    let change = bench.list(1, 1).send(Do(vec![Step::Push(1)])).once("a").deadline(PATIENCE);
    assert_eq!(change.await, Err(CallError::KeyReused));
}

#[simulated::test]
async fn a_key_does_not_bring_back_the_delivered_messages_of_a_stopped_bird() {
    let bench = Bench::new(1).await;
    let sender = bench.clerk(0, 1);
    bench.diary.note("2 is ill");
    tell(&sender, [clerk::Op::Send(2, vec![clerk::Op::Push(1)]), clerk::Op::Stop]).await;
    eventually(async || sender.send(clerk::Run(Vec::new())).once("a").await.is_ok()).await;
    bench.diary.note("2 is ill no more");
    eventually(async || bench.store.row("clerk-1").await.unwrap().wake_at.is_none()).await;
    settled(&sender).await;
    sender.send(clerk::Run(Vec::new())).once("b").await.unwrap().unwrap();
    let row = bench.store.row("clerk-1").await.unwrap();
    assert_eq!((row.status, row.wake_at), (Status::Stopped, None));
}
