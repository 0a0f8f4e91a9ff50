//! A fresh read sees what another instance has written, even if its nest suspects nothing.

use crate::bench::*;
use crate::birds::*;

#[simulated::test]
async fn a_fresh_read_sees_the_change_of_a_rival_that_its_nest_does_not_know_of() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    let mut rivals = bench.store.row("list-1").await.unwrap();
    // On a busy machine the nest may be in doubt for a while, and then checks each read.
    eventually(async || {
        push(&list, 2).await.unwrap();
        bench.store.overwrite(rivals.clone()).await;
        read(&list).await != [1]
    })
    .await;
    rivals = bench.store.row("list-1").await.unwrap();
    assert_eq!(list.send(Do(vec![])).fresh().await, Ok(vec![1]));
    assert_eq!(bench.store.row("list-1").await, Some(rivals), "a fresh read writes nothing");
}

#[simulated::test]
async fn a_fresh_read_fails_while_the_store_cannot_confirm_it() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    bench.store.memory.set_away(true);
    let answer = list.send(Do(vec![])).fresh().deadline(PATIENCE).await;
    assert!(matches!(answer, Err(flock_actix::calls::CallError::NotStored { .. })), "{answer:?}");
}
