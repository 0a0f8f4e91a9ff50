//! Messages that never give up.

use std::time::Duration;

use flock_actix::requests::RequestError;
use flock_actix::store::{Receipt, Store, Write};
use flock_actix::testing::{TestClock, TestFlock};
use flock_actix::watching::Problem;

use crate::bench::{Bench, HOUR, eventually};
use crate::order::Op::*;
use crate::order::{contents, order, turn, until_outbox_is_empty, with_orders};

const DAY: Duration = Duration::from_hours(24);

async fn bench() -> (Bench, TestClock) {
    let clock = TestClock::default();
    let shared = clock.clone();
    let nest = move |nest| with_orders(nest).clock(&shared);
    (Bench::with(1, nest).await, clock)
}

/// Waits until the nest reports this many stalled and parked messages. Returns the oldest's number and
/// why it waits.
async fn stalled(bench: &Bench, counts: (usize, usize)) -> (u64, String) {
    let find = || {
        bench.nest(0).health().problems.into_iter().find_map(|problem| match problem {
            Problem::OutboxStalled { messages, parked, number, why, .. } => {
                ((messages, parked) == counts).then_some((number, why))
            }
            _ => None,
        })
    };
    eventually(async || find().is_some()).await;
    find().unwrap()
}

#[simulated::test]
async fn a_message_waits_visibly_and_in_order_until_it_arrives_even_if_its_sender_is_deleted() {
    for end in [Log(0), Delete] {
        let (mut bench, clock) = bench().await;
        let ops =
            [Deliver(2, vec![Log(1), FailUntil("open".into())]), Deliver(2, vec![Log(2)]), end];
        turn(&order(&bench, 1), ops).await.unwrap();
        bench.diary.has("declined", 1).await;
        clock.set_ahead(8 * DAY);
        bench.flock.restart_all().await;

        assert!(
            stalled(&bench, (2, 0)).await.1.ends_with("declined") && bench.nest(0).health().ready
        );
        assert!(contents(&order(&bench, 2)).await.log.is_empty());
        bench.diary.note("open");

        eventually(async || contents(&order(&bench, 2)).await.log == [1, 2]).await;
        eventually(async || bench.nest(0).health().problems.is_empty()).await;
    }
}

#[simulated::test]
async fn an_operator_drops_a_message_but_none_that_would_return() {
    let (bench, clock) = bench().await;
    turn(&order(&bench, 1), [Deliver(2, vec![Fail]), Send(2, vec![Log(2)])]).await.unwrap();
    clock.set_ahead(HOUR);
    let (number, _) = stalled(&bench, (2, 0)).await;
    let resume = |number| bench.nest(0).resume_outbox("order-1", "order-2", number);

    for wrong in [0, number - 1, number + 3] {
        assert_eq!(resume(wrong).await, Err(RequestError::NoSuchMessage));
    }
    assert_eq!(resume(number + 2).await, Err(RequestError::MessageReturns(number + 1)));
    assert_eq!(resume(number + 1).await, Ok(1));

    until_outbox_is_empty(&order(&bench, 1)).await;
    assert_eq!(contents(&order(&bench, 2)).await.log, [2]);
}

/// The messages 1 and 2 have arrived a month ago, but their sender has never stored that. The third has
/// not arrived.
async fn a_month_later(receiver_forgets: bool) -> Bench {
    let (mut bench, clock) = bench().await;
    let (first, third) =
        (vec![Log(1), FailUntil("first".into())], vec![Log(3), FailUntil("third".into())]);
    let ops = [Deliver(2, first), Send(2, vec![Log(2)]), Deliver(2, third)];
    turn(&order(&bench, 1), ops).await.unwrap();
    let sender = bench.store.row("order-1").await.unwrap();
    bench.diary.note("first");
    eventually(async || contents(&order(&bench, 1)).await.outbox == 1).await;
    bench.flock.kill(0).await;

    bench.store.overwrite(sender).await;
    if receiver_forgets {
        let row = bench.store.row("order-2").await.unwrap();
        let mut write = Write::new(Some(row.stamp), row);
        let key = bench.store.last_receipt.lock().unwrap().clone();
        write
            .changes
            .receipts
            .insert(key, Receipt { value: [].as_slice().into(), life: Duration::ZERO });
        bench.store.commit("test", &[write]).await.unwrap();
    }
    bench.diary.note("third");
    clock.set_ahead(31 * DAY);
    let (store, diary) = (bench.store.clone(), bench.diary.clone());
    let nest = move |nest| with_orders(nest).clock(&clock).store(store.clone()).data(diary.clone());
    Bench { flock: TestFlock::with(1, nest).await, ..bench }
}

#[simulated::test]
async fn a_message_that_its_receiver_may_have_forgotten_is_parked_and_never_arrives_twice() {
    let bench = a_month_later(true).await;
    let (number, why) = stalled(&bench, (3, 3)).await;
    assert!(why.contains("flockctl resume"), "{why}");
    assert_eq!(bench.metric("flock_outbox_parked_messages").await, 3.0);
    assert_eq!(contents(&order(&bench, 2)).await.log, [1, 2]);

    assert_eq!(bench.nest(0).resume_outbox("order-1", "order-2", number + 2).await, Ok(2));

    until_outbox_is_empty(&order(&bench, 1)).await;
    assert_eq!(contents(&order(&bench, 2)).await.log, [1, 2, 3]);
    assert!(bench.diary.lines("returned false").is_empty());
}

#[simulated::test]
async fn an_old_message_is_not_parked_while_its_receiver_remembers_the_outbox() {
    let bench = a_month_later(false).await;
    until_outbox_is_empty(&order(&bench, 1)).await;
    assert_eq!(contents(&order(&bench, 2)).await.log, [1, 2, 3]);
}
