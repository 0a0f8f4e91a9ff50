//! Two instances of one bird: the store lets only one build on each version.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::store::Status;
use flock_actix::testing::TestClock;
use flock_actix::watching::Event;

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

#[simulated::test]
async fn a_change_on_top_of_an_old_version_is_refused_and_the_bird_hatches_again_without_a_crash() {
    let bench = Bench::with(1, |nest| nest.restarts(0, PATIENCE)).await;
    let (list, mut events) = (bench.list(0, 1), bench.nest(0).events());
    push(&list, 1).await.unwrap();
    let older = bench.store.row("list-1").await.unwrap();
    push(&list, 2).await.unwrap();
    // This is also what a restored backup looks like.
    bench.store.overwrite(older).await;
    assert!(matches!(push(&list, 3).await, Err(CallError::NotStored { .. })));
    until(&mut events, |event| matches!(event, Event::Superseded(_))).await;
    assert_eq!(push(&list, 4).await, Ok(vec![1, 4]));
    assert_eq!(bench.diary.lines("hatch"), ["hatch 1 Start", "hatch 1 Superseded"]);
}

#[simulated::test]
async fn a_commit_that_landed_unconfirmed_and_was_built_upon_is_not_reported_as_not_stored() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    bench.store.set(Commits::LandAndWait);
    bench.store.memory.lose_answers(1);
    let landed = list.send(Do(vec![Push(2)])).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    let behind = list.send(Do(vec![Push(3)])).deadline(PATIENCE).at_once();
    bench.diary.has("Push(3)", 1).await;
    bench.store.overwrite(bench.store.row("list-1").await.unwrap()).await;
    bench.store.set(Commits::Pass);
    assert_eq!(landed.await, Err(CallError::OutcomeUnknown));
    assert!(matches!(behind.await, Err(CallError::NotStored { .. })));
    assert_eq!(read(&list).await, [1, 2]);
}

#[simulated::test]
async fn a_call_of_which_one_turn_is_stored_and_another_refused_is_interrupted() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    let slow = DoThenWait(vec![Push(1)], Duration::from_secs(2));
    let call = list.send(slow).deadline(PATIENCE).at_once();
    eventually(async || bench.store.row("list-1").await.is_some()).await;
    bench.store.overwrite(bench.store.row("list-1").await.unwrap()).await;
    assert!(matches!(push(&list, 2).await, Err(CallError::NotStored { .. })));
    // On a busy machine the answer may have left before the second call.
    assert!(matches!(call.await, Err(CallError::Interrupted) | Ok(_)));
    assert_eq!(read(&list).await, [1]);
}

#[simulated::test]
async fn both_sides_of_a_partition_and_the_healed_flock_read_and_write_one_history() {
    let bench = Bench::new(2).await;
    let mut history = vec![0];
    for id in 0..8 {
        push(&bench.list(0, id), 0).await.unwrap();
    }
    bench.partition().await;
    for number in 1..=4 {
        let (writer, reader) = (number as usize % 2, (number as usize + 1) % 2);
        history.push(number);
        for id in 0..8 {
            assert_eq!(push(&bench.list(writer, id), number).await.as_ref(), Ok(&history));
            // The last change stays unseen by the other side, whose instance may survive the heal.
            if number < 4 {
                assert_eq!(read(&bench.list(reader, id)).await, history);
            }
        }
    }
    bench.flock.heal();
    bench.flock.agree().await;
    bench.flock.one_life_each(8, PATIENCE).await;
    for id in 0..8 {
        assert_eq!(read(&bench.list(1, id)).await, history);
    }
}

#[simulated::test]
async fn of_two_starts_of_one_name_on_both_sides_of_a_partition_one_succeeds() {
    let bench = Bench::new(2).await;
    bench.partition().await;
    let start = |nest, owner: &str| {
        bench.nest(nest).start::<Vault>("vault", owner.into()).deadline(PATIENCE)
    };
    let (ada, bob) = tokio::join!(start(0, "ada"), start(1, "bob"));
    assert!(ada.is_ok() != bob.is_ok(), "{ada:?} {bob:?}");
    let winner = if ada.is_ok() { "ada" } else { "bob" };
    for nest in bench.flock.nests() {
        let vault = nest.bird::<Vault>("vault").unwrap();
        assert_eq!(vault.send(Deposit(1)).deadline(PATIENCE).await.unwrap().0, winner);
    }
    bench.flock.heal();
    bench.flock.agree().await;
    bench.flock.one_life_each(1, PATIENCE).await;
    let vault = bench.nest(0).bird::<Vault>("vault").unwrap();
    let (owner, sum, _) = vault.send(Deposit(0)).deadline(PATIENCE).await.unwrap();
    assert_eq!((owner.as_str(), sum), (winner, 2));
}

#[simulated::test]
async fn a_stop_or_a_deletion_on_top_of_an_old_version_is_refused_like_any_change() {
    let bench = Bench::new(1).await;
    for (id, step) in [(1, Stop), (2, Delete)] {
        let (list, name) = (bench.list(0, id), format!("list-{id}"));
        run(&list, [Push(1), Remind(9, PATIENCE)]).await.unwrap();
        bench.store.overwrite(bench.store.row(&name).await.unwrap()).await;
        let rivals = bench.store.row(&name).await;
        assert!(matches!(run(&list, [step]).await, Err(CallError::NotStored { .. })));
        assert_eq!(read(&list).await, [1]);
        assert_eq!(bench.store.row(&name).await, rivals);
    }
}

#[simulated::test]
async fn an_instance_that_is_cut_off_does_not_fire_a_reminder_that_its_rival_has_cancelled() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let bench = Bench::with(2, move |nest| nest.clock(&shared)).await;
    let home = bench.nest(0).nest_for::<List>("list-1", &[]).unwrap();
    let home = usize::from(home.as_str() == "nest-1");
    let hour = Duration::from_secs(3600);
    run(&bench.list(home, 1), [Remind(1, hour), Remind(2, hour)]).await.unwrap();
    bench.partition().await;
    run(&bench.list(1 - home, 1), [Cancel(1)]).await.unwrap();
    clock.set_ahead(2 * hour);
    bench.diary.has("fired 2", 1).await;
    eventually(async || run(&bench.list(home, 1), []).await == Ok(vec![2])).await;
    assert_eq!(bench.diary.lines("fired 1"), [""; 0]);
}

#[simulated::test]
async fn a_record_that_outlasts_a_deletion_does_not_bring_the_bird_back() {
    let bench = Bench::new(2).await;
    bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
    let home = bench.nest(0).nest_for::<Vault>("vault", &[]).unwrap();
    let home = usize::from(home.as_str() == "nest-1");
    // The other nest keeps the record, and hatches the bird when it has given up on its home.
    let mut marker = bench.store.row("vault").await.unwrap();
    (marker.status, marker.record) = (Status::Deleted, Default::default());
    bench.store.overwrite(marker).await;
    bench.partition().await;
    eventually(async || bench.nest(1 - home).count().await == 0).await;
    assert_eq!(bench.store.row("vault").await.unwrap().status, Status::Deleted);
}
