//! A call with a key takes effect once, and its repeats get the first answer.

use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::calls::{CallError, Chirp, DurableCall};

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

fn once<const N: usize>(
    list: &BirdRef<List>,
    key: &str,
    steps: [Step; N],
) -> DurableCall<Vec<u64>> {
    list.send(Do(steps.into())).once(key).deadline(PATIENCE)
}

#[simulated::test]
async fn a_repeat_gets_the_first_answer_from_any_nest_and_after_a_restart_of_all() {
    let mut bench = Bench::new(2).await;
    assert_eq!(once(&bench.list(0, 1), "a", [Push(1)]).await, Ok(vec![1]));
    assert_eq!(once(&bench.list(0, 1), "read", []).await, Ok(vec![1]));
    push(&bench.list(0, 1), 2).await.unwrap();
    for _ in 0..2 {
        for nest in 0..2 {
            assert_eq!(once(&bench.list(nest, 1), "a", [Push(1)]).await, Ok(vec![1]));
            assert_eq!(once(&bench.list(nest, 1), "read", []).await, Ok(vec![1]));
        }
        assert_eq!(bench.metric("flock_repeated_keys_total{kind=\"call\"}").await, 4.0);
        bench.flock.restart_all().await;
    }
    assert_eq!(bench.diary.lines("Push(1)").len(), 1);
    // Each bird has keys of its own.
    assert_eq!(once(&bench.list(0, 2), "a", [Push(3)]).await, Ok(vec![3]));
}

#[simulated::test]
async fn a_new_key_needs_no_read_unless_the_bird_has_woken_with_many() {
    const ROUND_TRIP: Duration = Duration::from_millis(50);
    for (old_keys, round_trips) in [(0, 1), (16, 1), (17, 2)] {
        let mut bench = Bench::new(1).await;
        for key in 0..old_keys {
            once(&bench.list(0, 1), &key.to_string(), [Push(key)]).await.unwrap();
        }
        bench.flock.restart_all().await;
        let list = bench.list(0, 1);
        let before = push(&list, 99).await.unwrap();
        bench.store.memory.set_delay(ROUND_TRIP);
        let begun = tokio::time::Instant::now();
        once(&list, "new", []).await.unwrap();
        assert_eq!(begun.elapsed().as_millis() / ROUND_TRIP.as_millis(), round_trips, "{old_keys}");
        for key in 0..old_keys {
            once(&list, &key.to_string(), [Push(key)]).await.unwrap();
        }
        assert_eq!(read(&list).await, before);
    }
}

#[simulated::test]
async fn a_key_belongs_to_one_message_and_has_a_limit() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    for key in ["a", "\0", &"k".repeat(255)] {
        once(&list, key, [Push(1)]).await.unwrap();
        assert_eq!(once(&list, key, [Push(2)]).await, Err(CallError::KeyReused));
    }
    list.send(Chirp).once("b").await.unwrap();
    assert_eq!(list.send(LongPoll()).once("b").await, Err(CallError::KeyReused));
    for key in ["", &"k".repeat(256)] {
        assert_eq!(once(&list, key, [Push(2)]).await, Err(CallError::BadKey));
    }
    assert_eq!(read(&list).await, [1, 1, 1]);
}

#[simulated::test]
async fn a_repeat_that_arrives_before_the_commit_waits_for_it_and_runs_no_handler() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    bench.store.set(Commits::Wait);
    let mut first = actix::spawn(once(&list, "a", [Push(1)]));
    bench.store.holds().await;
    let mut second = actix::spawn(once(&list, "a", [Push(1)]));
    eventually(async || bench.metric("flock_repeated_keys_total{kind=\"call\"}").await > 0.0).await;
    assert!(is_held(&mut first).await && is_held(&mut second).await);
    bench.store.set(Commits::Pass);
    assert_eq!([first.await.unwrap(), second.await.unwrap()], [Ok(vec![1]), Ok(vec![1])]);
    assert_eq!(bench.diary.lines("Push").len(), 1);
}

#[simulated::test]
async fn a_keyed_call_outlasts_the_death_of_its_birds_nest_before_or_after_the_commit() {
    for (commits, runs) in [(Commits::Wait, 2), (Commits::LandAndWait, 1)] {
        let mut bench = Bench::new(2).await;
        let home = usize::from(
            bench.nest(0).nest_for::<List>("list-1", &[]).unwrap().as_str() == "nest-1",
        );
        bench.store.set(commits);
        let call = actix::spawn(once(&bench.list(1 - home, 1), "a", [Push(1)]));
        bench.store.holds().await;
        bench.flock.kill(home).await;
        bench.store.set(Commits::Pass);
        assert_eq!(call.await.unwrap(), Ok(vec![1]));
        assert_eq!(read(&bench.list(1 - home, 1)).await, [1]);
        assert_eq!(bench.diary.lines("Push").len(), runs);
    }
}

#[simulated::test]
async fn the_same_keys_on_both_sides_of_a_partition_take_effect_once() {
    let bench = Bench::new(2).await;
    // One of these is under way while the nests still trust their link.
    bench.flock.partition(&[0], &[1]);
    for number in 0..20 {
        let [one, other] =
            [0, 1].map(|nest| once(&bench.list(nest, 1), &number.to_string(), [Push(number)]));
        let expected = Ok(Vec::from_iter(0..=number));
        assert_eq!(tokio::join!(one, other), (expected.clone(), expected));
    }
}

#[simulated::test]
async fn a_message_that_panics_is_tried_three_times_and_counts_as_one_crash() {
    let bench = Bench::with(1, |nest| nest.restarts(1, PATIENCE)).await;
    let list = bench.list(0, 1);
    assert_eq!(once(&list, "a", [Push(1), Panic]).await, Err(CallError::Crashed));
    assert_eq!(bench.diary.lines("Panic").len(), 3);
    assert_eq!(once(&list, "a", [Push(2)]).await, Ok(vec![2]));
}

#[simulated::test]
async fn a_handler_of_several_turns_runs_once_and_its_repeats_wait_for_its_answer() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    let slow = || list.send(DoThenWait(vec![Push(1)], Duration::from_millis(300))).once("a");
    let turns = || list.send(InTwoTurns(vec![Push(2)], vec![Push(3)])).once("b");
    let atomic = || list.send(Atomically(vec![], vec![Push(4)])).once("c");
    for _ in 0..2 {
        assert_eq!(tokio::join!(slow(), slow()), (Ok(vec![1]), Ok(vec![1])));
        assert_eq!(tokio::join!(turns(), turns()), (Ok(vec![1, 2, 3]), Ok(vec![1, 2, 3])));
        assert_eq!(tokio::join!(atomic(), atomic()), (Ok(vec![1, 2, 3, 4]), Ok(vec![1, 2, 3, 4])));
    }
    assert_eq!(bench.diary.lines("Push").len(), 4);
}

#[simulated::test]
async fn a_handler_that_is_interrupted_after_its_first_turn_never_runs_again() {
    let mut bench = Bench::new(1).await;
    for _ in 0..2 {
        let call = bench.list(0, 1).send(InTwoTurns(vec![Push(1)], vec![Push(2), Panic])).once("a");
        assert_eq!(call.await, Err(CallError::Unfinished));
        bench.flock.restart_all().await;
    }
    assert_eq!(read(&bench.list(0, 1)).await, [1]);
    assert_eq!(bench.diary.lines("Push(1)").len(), 1);
}

#[simulated::test]
async fn keys_outlive_the_deletion_of_their_bird() {
    let bench = Bench::new(1).await;
    for _ in 0..2 {
        assert_eq!(once(&bench.list(0, 1), "a", [Push(1), Delete]).await, Ok(vec![1]));
    }
    assert_eq!(bench.diary.lines("Delete").len(), 1);

    // No call brings a vault back.
    let vault = bench.nest(0).start::<Vault>("vault", "ada".into()).await.unwrap();
    let first = vault.send(Deposit(5)).once("a").await.unwrap();
    bench.nest(0).delete("vault").await.unwrap();
    assert_eq!(vault.send(Deposit(5)).once("a").await, Ok(first));
    assert_eq!(vault.send(Deposit(6)).once("a").await, Err(CallError::KeyReused));
    assert_eq!(vault.send(Deposit(5)).once("b").await, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn keys_expire_and_leave_the_store() {
    let bench = Bench::with(1, |nest| nest.keep_keys_for(Duration::from_secs(1))).await;
    let list = bench.list(0, 1);
    once(&list, "a", [Push(1)]).await.unwrap();
    assert_eq!(bench.store.last.lock().unwrap()[0].changes.receipts.len(), 1);
    eventually(async || bench.store.memory.receipt_count() == 0).await;
    assert_eq!(once(&list, "a", [Push(1)]).await, Ok(vec![1, 1]));
}

#[simulated::test]
async fn an_answer_that_is_too_large_to_store_is_the_same_error_for_each_repeat() {
    let bench = Bench::with(1, |nest| nest.snapshot_bytes(100)).await;
    let vault = bench.nest(0).start::<Vault>("vault", "a".repeat(200)).await.unwrap();
    for _ in 0..2 {
        let answer = vault.send(Deposit(5)).once("a").await;
        assert!(
            matches!(&answer, Err(CallError::NotEncodable(why)) if why.contains("was handled"))
        );
    }
    assert_eq!(vault.send(Deposit(0)).await.unwrap().1, 5);
}

#[simulated::test]
async fn a_keyed_call_ends_at_its_deadline_while_the_store_is_away_and_succeeds_when_it_is_back() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    bench.store.memory.set_away(true);
    let hasty = once(&list, "a", [Push(2)]).deadline(Duration::from_millis(100)).await;
    assert_eq!(hasty, Err(CallError::TimedOut));
    let patient = actix::spawn(once(&list, "a", [Push(2)]));
    let refused = "flock_calls_total{route=\"local\",outcome=\"not_stored\"}";
    eventually(async || bench.metric(refused).await > 0.0).await;
    bench.store.memory.set_away(false);
    assert_eq!(patient.await.unwrap(), Ok(vec![1, 2]));
}

#[simulated::test]
async fn keyed_calls_that_wait_for_the_store_do_not_fail_the_reads_behind_them() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    bench.store.memory.set_away(true);
    // The nest's next search for reminders notices the outage.
    eventually(async || bench.problems().contains("the store fails")).await;
    let mut keyed = once(&list, "a", [Push(2)]);
    assert!(is_held(&mut keyed).await);
    assert_eq!(run(&list, []).await, Ok(vec![1]));
}

#[simulated::test]
async fn a_test_flock_can_deliver_each_keyed_call_twice() {
    let bench = Bench::new(2).await;
    bench.flock.deliver_twice(true);
    assert_eq!(once(&bench.list(0, 1), "a", [Push(1)]).await, Ok(vec![1]));
    assert_eq!(bench.metric("flock_repeated_keys_total{kind=\"call\"}").await, 1.0);
}

#[test]
fn a_keyed_call_is_repeated_on_a_runtime_without_timers() {
    let system = actix::System::new();
    let bench = system.block_on(Bench::new(1));
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    assert_eq!(runtime.block_on(once(&bench.list(0, 1), "a", [Panic])), Err(CallError::Crashed));
    assert_eq!(bench.diary.lines("Panic").len(), 3);
}
