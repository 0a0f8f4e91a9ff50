//! A new bird isn't harmed by what an earlier bird of its name has left in the store.

use std::time::Duration;

use flock_actix::store::{MARKER_LIFE, Status, Store, Write};

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;
use crate::clerk::{Op, Show, desk, tell};

#[simulated::test]
async fn a_start_of_a_used_name_survives_the_death_of_its_nest_before_the_first_commit() {
    for deletes in [false, true] {
        let (mut bench, second) = Bench::with_second_valve(Duration::ZERO).await;
        let (nest, name) = (bench.nest(0).clone(), format!("list-{}", bench.id_on("nest-1").await));
        nest.start::<Vault>(&name, "ada".into()).await.unwrap().send(Deposit(5)).await.unwrap();
        if deletes { nest.delete(&name) } else { nest.stop(&name) }.await.unwrap();
        second.set(Commits::Wait);
        let kill = async {
            second.holds().await;
            eventually(async || nest.count().await == 1).await;
            // The repeated request reaches the next nest while that reads the row.
            second.memory.set_delay(Duration::from_millis(300));
            bench.flock.kill(1).await;
        };
        let start = nest.start::<Vault>(&name, "bob".into()).deadline(PATIENCE);
        let vault = tokio::join!(start, kill).0.unwrap();
        let (owner, sum, _) = vault.send(Deposit(0)).deadline(PATIENCE).await.unwrap();
        assert_eq!((owner.as_str(), sum), ("bob", if deletes { 0 } else { 5 }));
    }
}

#[simulated::test]
async fn the_first_write_succeeds_after_the_earlier_birds_outbox_was_delivered() {
    let bench = Bench::new(1).await;
    for (id, end) in [(1, Op::Delete), (2, Op::Stop)] {
        let (clerk, name) = (bench.clerk(0, id), format!("clerk-{id}"));
        tell(&clerk, [Op::Send(9, vec![Op::Push(id)]), end]).await;
        eventually(async || clerk.send(Show).await.is_ok()).await;
        eventually(async || bench.store.row(&name).await.unwrap().wake_at.is_none()).await;
        tell(&clerk, [Op::Send(9, vec![Op::Push(10 * id)])]).await;
        bench.diary.has("9 got", 2 * id as usize).await;
    }
    assert_eq!(desk(&bench.clerk(0, 9)).await.book.numbers, [1, 10, 2, 20]);
}

#[simulated::test]
async fn the_first_write_succeeds_after_the_earlier_birds_marker_has_expired() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    run(&list, [Push(1), Delete]).await.unwrap();
    bench.all_asleep().await;
    assert_eq!(read(&list).await, [0; 0]);
    bench.store.expire("test", Duration::ZERO).await.unwrap();
    assert_eq!(bench.store.row("list-1").await, None);
    assert_eq!(push(&list, 2).await, Ok(vec![2]));
    assert_eq!(bench.store.row("list-1").await.unwrap().status, Status::Live);
}

#[simulated::test]
async fn a_bird_that_deletes_itself_leaves_nothing_that_long_outlasts_its_marker() {
    let bench = Bench::new(1).await;
    run(&bench.list(0, 1), [Push(1), Delete]).await.unwrap();
    let marker: Write = bench.store.last.lock().unwrap()[0].clone();
    let lives: Vec<_> = marker.changes.receipts.values().map(|receipt| receipt.life).collect();
    assert_eq!(lives, [2 * MARKER_LIFE]);
}

#[simulated::test]
async fn a_bird_that_version_0_1_2_has_started_and_deleted_does_not_come_back() {
    let (mut bench, second) = Bench::with_second_valve(Duration::ZERO).await;
    let name = format!("list-{}", bench.id_on("nest-1").await);
    bench.nest(0).start::<Vault>(&name, "ada".into()).await.unwrap();
    // That version leaves a bare marker, and no receipts.
    let mut erase: Write = second.last.lock().unwrap()[0].clone();
    (erase.seen, erase.row.stamp) = (Some(erase.row.stamp), 7);
    (erase.row.status, erase.row.record) = (Status::Deleted, Default::default());
    erase.changes.receipts.values_mut().for_each(|receipt| receipt.life = Duration::ZERO);
    assert_eq!(second.commit("test", &[erase]).await, Ok(vec![true]));
    bench.flock.kill(1).await;
    bench.all_asleep().await;
    assert_eq!(bench.store.row(&name).await.unwrap().status, Status::Deleted);
}
