//! A message in an outbox commits with its turn, and takes effect once and in order, or returns.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::store::Status;
use flock_actix::testing::TestClock;
use flock_actix::watching::Event;

use crate::bench::*;
use crate::birds::{Deposit, Vault};
use crate::clerk::Op::*;
use crate::clerk::*;

fn pushes(to: u64, numbers: std::ops::Range<u64>) -> Vec<Op> {
    numbers.map(|number| Send(to, vec![Push(number)])).collect()
}

fn back(to: u64, steps: Vec<Op>, may_have_arrived: bool) -> (String, Vec<Op>, bool) {
    (format!("clerk-{to}"), steps, may_have_arrived)
}

async fn numbers(bench: &Bench, id: u64) -> Vec<u64> {
    desk(&bench.clerk(0, id)).await.book.numbers
}

/// Waits until the store has no letter of this clerk. Only such a row has no `wake_at`.
async fn is_tidy(bench: &Bench, id: u64) {
    let name = format!("clerk-{id}");
    eventually(async || bench.store.row(&name).await.is_some_and(|row| row.wake_at.is_none()))
        .await;
}

#[simulated::test]
async fn a_message_leaves_only_after_its_commit_and_never_if_its_turn_is_undone() {
    let bench = Bench::new(1).await;
    let sender = bench.clerk(0, 1);
    assert_eq!(order(&sender, [Send(2, vec![Push(1)]), Panic]).await, Err(CallError::Crashed));
    tell(&sender, [Push(0)]).await;

    bench.store.set(Commits::Wait);
    let refused = sender.send(Run(pushes(2, 2..3))).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    assert!(is_held(&mut Box::pin(bench.diary.has("2 got", 1))).await);
    bench.store.overwrite(bench.store.row("clerk-1").await.unwrap()).await;
    bench.store.set(Commits::Pass);
    assert!(matches!(refused.await, Err(CallError::NotStored { .. })));

    tell(&sender, pushes(2, 3..4)).await;
    is_tidy(&bench, 1).await;
    assert_eq!(bench.diary.lines("2 got"), ["2 got 3"]);
}

#[simulated::test]
async fn messages_arrive_once_and_in_order_through_lost_answers_kills_and_restarts() {
    let mut bench = Bench::new(3).await;
    bench.store.memory.set_delay(Duration::from_millis(2));
    for round in 0..4 {
        let letters = |to| pushes(to, 200 * round..200 * (round + 1));
        for sender in [1, 2] {
            let steps = [letters(10 + sender), letters(20 + sender)].concat();
            let call = bench.clerk(0, sender).send(Run(steps)).once(round.to_string());
            assert_eq!(call.deadline(PATIENCE).await, Ok(Ok(())));
        }
        match round {
            0 => bench.store.memory.lose_answers(3),
            1 => bench.flock.kill(2).await,
            _ => bench.flock.restart_all().await,
        }
    }
    // No call wakes the senders.
    is_tidy(&bench, 1).await;
    is_tidy(&bench, 2).await;
    for receiver in [11, 12, 21, 22] {
        assert_eq!(numbers(&bench, receiver).await, Vec::from_iter(0..800));
    }
}

#[simulated::test]
async fn a_message_that_is_sent_again_is_not_handled_again() {
    let bench = Bench::new(2).await;
    bench.flock.deliver_twice(true);
    let steps = [Send(2, vec![Push(1), Then(vec![Push(2)])]), Send(1, vec![Push(3)])];
    tell(&bench.clerk(0, 1), steps).await;
    assert_eq!(settled(&bench.clerk(0, 1)).await.numbers, [3]);
    bench.diary.has("2 got 2", 1).await;
    assert_eq!(numbers(&bench, 2).await, [1, 2]);
    assert_eq!(bench.metric("flock_repeated_keys_total{kind=\"outbox\"}").await, 2.0);
    assert_eq!(bench.metric("flock_outbox_settled_total{outcome=\"delivered\"}").await, 2.0);
}

#[simulated::test]
async fn a_receiver_that_is_away_holds_up_no_other_and_cannot_fill_the_outbox() {
    let bench = Bench::with(1, |nest| nest.idle_after::<Clerk>(SOON)).await;
    let sender = bench.clerk(0, 1);
    bench.diary.note("2 is ill");
    let full = order(&sender, pushes(2, 0..2000)).await.unwrap().unwrap_err();
    assert!(full.starts_with("FullFor") && full.contains("clerk-2"), "{full}");
    tell(&sender, pushes(3, 0..5)).await;
    eventually(async || desk(&sender).await.outbox == 1024).await;
    assert_eq!(numbers(&bench, 3).await, [0, 1, 2, 3, 4]);
    assert_eq!(bench.metric("flock_outbox_messages").await, 1024.0);
    assert!(bench.metric("flock_outbox_age_seconds").await > 0.0);

    bench.diary.note("2 is ill no more");
    is_tidy(&bench, 1).await;
    assert_eq!(numbers(&bench, 2).await, Vec::from_iter(0..1024));
    bench.all_asleep().await;
    assert_eq!(bench.metric("flock_outbox_messages").await, 0.0);
    assert_eq!(bench.metric("flock_outbox_age_seconds").await, 0.0);
}

#[simulated::test]
async fn the_handler_sees_why_a_message_is_refused() {
    let bench = Bench::new(1).await;
    let refusal = async |id, steps: Vec<Op>| {
        let sender = bench.clerk(0, id);
        order(&sender, steps).await.unwrap().unwrap_err()
    };
    let large = |to, bytes| Send(to, vec![Remove("x".repeat(bytes))]);
    assert!(refusal(1, vec![SendChirp(2)]).await.contains("NoReturnHandler(\"flock_actix"));
    assert!(refusal(1, vec![large(2, 64 << 10)]).await.contains("more than the limit of 64 KiB"));
    assert!(refusal(1, vec![large(2, 60 << 10); 5]).await.starts_with("FullFor"));
    assert_eq!(refusal(3, (10..28).map(|to| large(to, 60 << 10)).collect()).await, "Full");
    assert_eq!(refusal(4, (10..15).flat_map(|to| pushes(to, 0..1000)).collect()).await, "Full");
}

#[simulated::test]
async fn a_message_returns_once_if_its_receiver_does_not_exist_or_keeps_panicking() {
    let bench = Bench::with(2, |nest| nest.restarts(0, PATIENCE)).await;
    let (sender, poison) = (bench.clerk(0, 1), vec![Push(2), Panic]);
    let steps = [pushes(2, 1..2), vec![Send(2, poison.clone())], pushes(2, 3..4)].concat();
    tell(&sender, steps).await;
    settled(&sender).await;
    tell(&sender, pushes(NOBODY, 4..6)).await;
    let returned = [
        back(2, poison, false),
        back(NOBODY, vec![Push(4)], false),
        back(NOBODY, vec![Push(5)], false),
    ];
    assert_eq!(settled(&sender).await.returned, returned);
    assert_eq!(numbers(&bench, 2).await, [1, 3]);
    // Its first attempt may have been made behind the message before it.
    assert!((3..=4).contains(&bench.diary.lines("2 got 2").len()));
    assert_eq!(bench.diary.lines("back: the bird crashed").len(), 1);
    assert_eq!(bench.metric("flock_outbox_settled_total{outcome=\"undelivered\"}").await, 3.0);
}

#[simulated::test]
async fn a_message_that_has_returned_is_never_handled_even_if_an_old_instance_sends_it() {
    let mut bench = Bench::with(1, |nest| nest.deliver_within(Duration::from_millis(500))).await;
    bench.diary.note("2 is ill");
    let (sender, mut events) = (bench.clerk(0, 1), bench.nest(0).events());
    bench.store.set(Commits::LandAndWait);
    let sent = sender.send(Run(pushes(2, 1..2))).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    let with_letter = bench.store.row("clerk-1").await.unwrap();
    bench.store.set(Commits::Pass);
    sent.await.unwrap().unwrap();
    until(
        &mut events,
        |event| matches!(event, Event::Undelivered { why, .. } if why.contains("is ill")),
    )
    .await;
    let returned = [back(2, vec![Push(1)], false)];
    assert_eq!(settled(&sender).await.returned, returned);

    bench.diary.note("2 is ill no more");
    bench.store.overwrite(with_letter).await;
    bench.flock.restart_all().await;
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, returned);
    assert_eq!(bench.diary.lines("2 got"), [""; 0]);
}

#[simulated::test]
async fn a_message_that_was_handled_does_not_return_although_its_receiver_fails_afterwards() {
    let mut bench = Bench::with(1, |nest| nest.deliver_within(Duration::from_millis(500))).await;
    tell(&bench.clerk(0, 2), [Push(0)]).await;
    bench.store.set(Commits::LandAndWait);
    let sent = bench.clerk(0, 1).send(Run(pushes(2, 1..2))).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    let with_letter = bench.store.row("clerk-1").await.unwrap();
    bench.store.set(Commits::Pass);
    sent.await.unwrap().unwrap();
    is_tidy(&bench, 1).await;

    // As if the sender had died before it learned of the delivery.
    bench.diary.note("2 is ill");
    bench.store.overwrite(with_letter).await;
    bench.flock.restart_all().await;
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, []);
}

#[simulated::test]
async fn a_message_that_is_too_old_to_check_returns_as_one_that_may_have_arrived() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let bench = Bench::with(1, move |nest| nest.clock(&shared).deliver_within(Duration::MAX)).await;
    bench.diary.note("2 is ill");
    tell(&bench.clerk(0, 1), pushes(2, 1..2)).await;
    clock.set_ahead(Duration::from_secs(16 * 86_400));
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, [back(2, vec![Push(1)], true)]);
}

#[simulated::test]
async fn the_outbox_of_a_bird_that_has_ended_or_cannot_hatch_is_delivered_after_a_restart_of_all() {
    let mut bench = Bench::new(1).await;
    bench.diary.note("9 is ill");
    for (id, end) in [(1, Stop), (2, Delete), (3, Push(0)), (4, Push(0))] {
        tell(&bench.clerk(0, id), [Send(9, vec![Push(id)]), end]).await;
    }
    bench.nest(0).delete("clerk-3").await.unwrap();
    bench.diary.note("4 is ill");
    bench.flock.restart_all().await;
    bench.diary.note("9 is ill no more");
    for (id, status) in (1..).zip([Status::Stopped, Status::Deleted, Status::Deleted, Status::Live])
    {
        is_tidy(&bench, id).await;
        assert_eq!(bench.store.row(&format!("clerk-{id}")).await.unwrap().status, status);
    }
    let mut numbers = numbers(&bench, 9).await;
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 3, 4]);
}

#[simulated::test]
async fn a_message_that_was_sent_by_a_clock_far_ahead_is_not_late_after_the_correction() {
    let clock = TestClock::default();
    let shared = clock.clone();
    let mut bench = Bench::with(1, move |nest| nest.clock(&shared)).await;
    bench.diary.note("2 is ill");
    clock.set_ahead(Duration::from_secs(3600));
    tell(&bench.clerk(0, 1), pushes(2, 1..2)).await;
    clock.set_ahead(Duration::ZERO);
    bench.flock.restart_all().await;
    bench.diary.note("2 is ill no more");
    is_tidy(&bench, 1).await;
    assert_eq!(numbers(&bench, 2).await, [1]);
}

#[simulated::test]
async fn a_stopped_sender_keeps_its_returns_and_a_deleted_one_passes_on_only_its_outbox() {
    let bench = Bench::new(1).await;
    let mut events = bench.nest(0).events();
    tell(&bench.clerk(0, 1), [Send(NOBODY, vec![Push(1)]), Stop]).await;
    until(&mut events, |event| matches!(event, Event::Undelivered { is_returned: true, .. })).await;
    assert_eq!(bench.store.row("clerk-1").await.unwrap().status, Status::Stopped);
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, [back(NOBODY, vec![Push(1)], false)]);

    bench.diary.note("9 is ill");
    tell(&bench.clerk(0, 2), [Send(9, vec![Panic]), Send(9, vec![Push(1)]), Delete]).await;
    eventually(async || order(&bench.clerk(0, 2), pushes(9, 2..3)).await.is_ok()).await;
    bench.diary.note("9 is ill no more");
    until(&mut events, |event| matches!(event, Event::Undelivered { is_returned: false, .. }))
        .await;
    assert_eq!(settled(&bench.clerk(0, 2)).await.returned, []);
    assert_eq!(numbers(&bench, 9).await, [1, 2]);
}

#[simulated::test]
async fn both_sides_of_a_partition_deliver_one_outbox_once_and_in_order() {
    let bench = Bench::new(2).await;
    bench.partition().await;
    for round in 0..10 {
        let steps = Run(pushes(2, 10 * round..10 * (round + 1)));
        let call = bench.clerk(round as usize % 2, 1).send(steps).once(round.to_string());
        assert_eq!(call.deadline(PATIENCE).await, Ok(Ok(())));
    }
    is_tidy(&bench, 1).await;
    assert_eq!(numbers(&bench, 2).await, Vec::from_iter(0..100));
}

#[simulated::test]
async fn a_bird_that_only_reads_under_the_name_of_a_deleted_sender_gets_no_row_and_sleeps() {
    let bench = Bench::with(1, |nest| nest.idle_after::<Clerk>(Duration::from_secs(5))).await;
    tell(&bench.clerk(0, 1), [Send(NOBODY, vec![]), Send(2, vec![Push(1)]), Delete]).await;
    // These reads keep the new bird awake.
    assert_eq!(settled(&bench.clerk(0, 1)).await, Book::default());
    let row = bench.store.row("clerk-1").await.unwrap();
    assert_eq!((row.status, row.wake_at), (Status::Deleted, None));
    assert_eq!(numbers(&bench, 2).await, [1]);
}

#[simulated::test]
async fn a_message_to_a_bird_of_another_species_returns_and_does_not_disturb_that_bird() {
    let bench = Bench::new(1).await;
    let vault = bench.nest(0).start::<Vault>("clerk-2", "ada".into()).await.unwrap();
    tell(&bench.clerk(0, 1), pushes(2, 1..2)).await;
    assert_eq!(settled(&bench.clerk(0, 1)).await.returned, [back(2, vec![Push(1)], false)]);
    assert_eq!(vault.send(Deposit(1)).await.map(|answer| answer.1), Ok(1));
}
