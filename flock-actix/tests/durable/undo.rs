//! A method's error, or a limit, undoes its turn in place.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::feeds::Follow;
use flock_actix::watching::Problem;
use flock_actix::{Flock, Hatch, MethodError, species};

use crate::bench::{Bench, Commits, HOUR, PATIENCE, eventually, is_held, until_told};
use crate::order::Op::*;
use crate::order::{
    Contents, OrderCalls, Run, Show, contents, order, turn, until_outbox_is_empty, with_orders,
};

#[simulated::test]
async fn an_error_or_a_limit_undoes_all_of_a_turn_and_nobody_else_notices() {
    let mut bench = Bench::with(2, with_orders).await;
    let one = order(&bench, 1);
    turn(&one, [Put(1)]).await.unwrap();
    let mut follower = one.follow(Show {}).await.unwrap();
    assert!(matches!(follower.next().await, Some(Follow::Start { .. })));

    let all =
        [Put(7), ClearPlain, Remind(HOUR, vec![]), Send(2, vec![Put(7)]), Deliver(2, vec![Put(7)])];
    for (end, why) in [
        (&[Delete, Fail][..], "declined"),
        (&[BloatState], "state would have"),
        (&[BloatMap], "a key has"),
    ] {
        let error = turn(&one, [&all[..], end].concat()).await.unwrap_err();
        assert!(error.contains(why), "{error}");
        assert_eq!(contents(&one).await, Contents::of(&[1]));
    }
    turn(&one, [Put(2)]).await.unwrap();

    let event = tokio::time::timeout(PATIENCE, follower.next()).await;
    assert_eq!(event, Ok(Some(Follow::Event(2.into()))));
    assert_eq!(bench.diary.lines("started").len(), 1);
    bench.flock.restart_all().await;
    assert_eq!(contents(&order(&bench, 1)).await, Contents::of(&[1, 2]));
    assert_eq!(contents(&order(&bench, 2)).await, Contents::default());
}

#[simulated::test]
async fn an_error_waits_for_the_earlier_turns_that_it_has_seen_and_leaves_them_alone() {
    let bench = Bench::with(1, with_orders).await;
    let one = order(&bench, 1);
    bench.store.set(Commits::Wait);
    let (mut first, mut second) =
        (Box::pin(turn(&one, [Put(1)])), Box::pin(turn(&one, [Put(2), Fail])));
    assert!(is_held(&mut first).await && is_held(&mut second).await);

    bench.store.set(Commits::Pass);
    assert_eq!((first.await, second.await), (Ok(()), Err("declined".into())));
    assert_eq!(contents(&one).await, Contents::of(&[1]));
}

#[simulated::test]
async fn a_full_outbox_sends_nothing_and_gives_a_new_bird_no_row() {
    let bench = Bench::with(1, with_orders).await;
    let one = order(&bench, 1);
    let sends = (2..2002).map(|to| Send(to, vec![FailUntil("x".repeat(1000))]));

    let error =
        turn(&one, [Put(1)].into_iter().chain(sends).collect::<Vec<_>>()).await.unwrap_err();

    assert!(error.contains("the outbox is full"), "{error}");
    assert_eq!(contents(&one).await, Contents::default());
    assert_eq!((bench.store.row("order-1").await, bench.diary.lines("started").len()), (None, 1));
}

#[simulated::test]
async fn the_error_of_a_keyed_call_is_its_answer_but_a_limit_leaves_the_key_free() {
    let mut bench = Bench::with(1, with_orders).await;
    for _ in 0..2 {
        let answer = order(&bench, 1).run(vec![Put(1), FailUntil("paid".into())]).once("a").await;
        assert_eq!(answer.unwrap().unwrap_err().to_string(), "declined");
        bench.diary.note("paid");
        bench.flock.restart_all().await;
    }
    let one = order(&bench, 1);
    assert!(matches!(one.run(vec![BloatState]).once("b").await, Err(CallError::NotEncodable(_))));
    let error = one.log_and_ramble(2).once("b").await.unwrap_err().to_string();
    assert!(error.contains("the call is undone"), "{error}");

    one.run(vec![Put(3)]).once("b").await.unwrap().unwrap();
    assert_eq!(contents(&one).await, Contents::of(&[3]));
}

#[simulated::test]
async fn a_reminder_whose_turn_is_undone_fires_again_even_if_it_has_replaced_itself() {
    let bench = Bench::with(1, with_orders).await;
    let (one, mut events) = (order(&bench, 1), bench.nest(0).events());
    let work = vec![Put(1), Remind(HOUR, vec![]), FailUntil("paid".into())];
    turn(&one, [Remind(Duration::ZERO, work)]).await.unwrap();
    until_told(&mut events, "declined").await;
    assert_eq!(contents(&one).await, Contents { reminders: 1, ..Contents::default() });

    bench.diary.note("paid");
    eventually(async || !contents(&one).await.log.is_empty()).await;
    turn(&one, [Remind(Duration::ZERO, vec![BloatState])]).await.unwrap();
    until_told(&mut events, "state would have").await;

    assert_eq!(contents(&one).await, Contents { reminders: 1, ..Contents::of(&[1]) });
    assert_eq!(bench.diary.lines("started").len(), 1);
}

#[simulated::test]
async fn a_message_whose_turn_is_undone_returns_with_the_error_and_the_next_arrives() {
    let bench = Bench::with(2, with_orders).await;
    let sends = [Send(2, vec![Put(1), Fail]), Send(2, vec![Put(2)])];
    turn(&order(&bench, 1), sends).await.unwrap();
    until_outbox_is_empty(&order(&bench, 1)).await;

    assert_eq!(
        bench.diary.lines("returned"),
        ["returned false its method has returned an error: declined"]
    );
    assert_eq!(contents(&order(&bench, 2)).await, Contents::of(&[2]));
}

#[simulated::test]
async fn a_stop_is_undone_with_its_turn() {
    let bench = Bench::with(1, with_orders).await;
    let one = order(&bench, 1);
    turn(&one, [Put(1), Remind(HOUR, vec![])]).await.unwrap();

    assert_eq!(turn(&one, [Put(2), Stop, Fail]).await, Err("declined".into()));

    assert_eq!(contents(&one).await, Contents { reminders: 1, ..Contents::of(&[1]) });
}

#[simulated::test]
async fn a_method_from_the_actors_mailbox_has_a_turn_of_its_own() {
    let bench = Bench::with(1, with_orders).await;
    let one = order(&bench, 1);
    turn(
        &one,
        [vec![Put(1)], vec![Put(2), Handle(vec![Put(2)]), Fail], vec![BloatState], vec![Put(3)]]
            .map(Notify),
    )
    .await
    .unwrap();

    eventually(async || contents(&one).await.log.contains(&3)).await;
    assert_eq!(contents(&one).await, Contents::of(&[1, 3]));
}

/// The orders of an earlier build, whose hand-written handler declines everything.
#[derive(Hatch)]
struct EarlierOrder;

#[species("order", id = u64, handlers(Run))]
impl EarlierOrder {}

impl actix::Handler<Run> for EarlierOrder {
    type Result = Result<(), MethodError>;

    fn handle(&mut self, _: Run, _: &mut actix::Context<Self>) -> Self::Result {
        Err("declined".into())
    }
}

#[simulated::test]
async fn a_message_for_a_method_is_not_lost_to_a_hand_written_handler_after_a_rollback() {
    let mut bench = Bench::with(1, with_orders).await;
    turn(&order(&bench, 1), [Deliver(2, vec![Fail])]).await.unwrap();
    bench.flock.kill(0).await;

    let nest = Flock::builder("test").store(bench.store.clone()).clock_ahead(HOUR);
    let nest = nest.species::<EarlierOrder>().local().await.unwrap();

    let is_refused =
        |problem: &Problem| problem.to_string().contains("doesn't accept this message");
    eventually(async || nest.health().problems.iter().any(is_refused)).await;
}
