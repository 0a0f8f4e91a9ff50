//! No answer leaves before the state that it could have seen is committed.

use std::pin::Pin;
use std::time::Duration;

use flock_actix::Call;
use flock_actix::calls::CallError;

use crate::bench::*;
use crate::birds::Step::*;
use crate::birds::*;

type Answer = Pin<Box<dyn Future<Output = Result<Vec<u64>, CallError>>>>;

#[simulated::test]
async fn every_kind_of_answer_waits_for_the_commit_locally_remotely_and_through_the_router() {
    let bench = Bench::new(2).await;
    for (id, (nest, kind)) in
        (0..).zip([0, 1].into_iter().flat_map(|n| (0..5).map(move |k| (n, k))))
    {
        let (list, step) = (bench.list(nest, id % 5), vec![Push(id)]);
        bench.store.set(Commits::Wait);
        let mut answer: Answer = match kind {
            0 => Box::pin(list.send(Do(step)).deadline(PATIENCE).at_once()),
            1 => Box::pin(list.send(DoThenWait(step, Duration::ZERO)).deadline(PATIENCE).at_once()),
            2 => Box::pin(list.send(InTwoTurns(vec![], step)).deadline(PATIENCE).at_once()),
            3 => Box::pin(list.send(Atomically(vec![], step)).deadline(PATIENCE).at_once()),
            _ => {
                let sent = bench.nest(nest).router().send(Call::new(&list, Do(step)));
                Box::pin(async { sent.await.unwrap() })
            }
        };
        tokio::select! {
            biased;
            early = &mut answer => panic!("kind {kind} from nest {nest} was answered: {early:?}"),
            () = bench.store.holds() => {}
        }
        assert!(is_held(&mut answer).await, "kind {kind} from nest {nest}");
        bench.store.set(Commits::Pass);
        assert_eq!(answer.await.unwrap().last(), Some(&id));
    }
}

#[simulated::test]
async fn a_read_waits_for_the_change_that_it_has_seen_even_if_a_timer_made_it() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    bench.store.set(Commits::Wait);
    list.do_send(Do(vec![Later(vec![Push(7)])]));
    bench.store.holds().await;
    let mut answer = list.send(Do(vec![])).deadline(PATIENCE).at_once();
    assert!(is_held(&mut answer).await);
    bench.store.set(Commits::Pass);
    assert_eq!(answer.await, Ok(vec![7]));
}

#[simulated::test]
async fn a_read_of_committed_state_and_a_call_that_writes_nothing_make_no_commit() {
    let bench = Bench::new(1).await;
    push(&bench.list(0, 1), 7).await.unwrap();
    bench.store.set(Commits::Fail);
    assert_eq!(read(&bench.list(0, 1)).await, [7]);
    bench.store.set(Commits::Pass);
    assert_eq!(read(&bench.list(0, 2)).await, [0; 0]);
    assert_eq!(bench.store.row("list-2").await, None);
    assert_eq!(bench.store.memory.commits(), 1);
}

#[simulated::test]
async fn calls_and_birds_share_commits() {
    let bench = Bench::new(1).await;
    for id in 0..20 {
        read(&bench.list(0, id)).await;
    }
    bench.store.set(Commits::Wait);
    let calls = (0..200)
        .map(|n| bench.list(0, n % 20).send(Do(vec![Push(n)])).deadline(PATIENCE).at_once());
    let calls: Vec<_> = calls.collect();
    bench.diary.has("Push", 200).await;
    // The last turn is handed to the committer when its bird yields, which this call follows.
    read(&bench.list(0, 99)).await;
    bench.store.set(Commits::Pass);
    for (n, call) in (0..).zip(calls) {
        assert_eq!(call.await.unwrap().last(), Some(&n));
    }
    // Two commits may overlap, and each is followed by one for what its birds have done meanwhile.
    assert!(bench.store.memory.commits() <= 4, "{}", bench.store.memory.commits());
}

#[simulated::test]
async fn a_panic_undoes_its_own_turn_and_earlier_turns_are_committed_and_answered() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    read(&list).await;
    bench.store.set(Commits::Wait);
    let plain = list.send(Do(vec![Push(1)])).deadline(PATIENCE).at_once();
    let slow = DoThenWait(vec![Push(2)], Duration::from_millis(200));
    let future = list.send(slow).deadline(PATIENCE).at_once();
    let atomic = list.send(Atomically(vec![Push(3)], vec![Push(4)])).deadline(PATIENCE).at_once();
    let panics =
        list.send(Do(vec![Push(5), Remind(5, Duration::ZERO), Panic])).deadline(PATIENCE).at_once();
    let after = list.send(Do(vec![Push(6)])).deadline(PATIENCE).at_once();
    assert_eq!(panics.await, Err(CallError::Crashed));
    bench.store.set(Commits::Pass);
    assert_eq!(plain.await, Ok(vec![1]));
    assert_eq!(future.await, Ok(vec![1, 2]));
    assert_eq!(atomic.await, Ok(vec![1, 2, 3, 4]));
    assert_eq!(after.await, Ok(vec![1, 2, 3, 4, 6]));
}

#[simulated::test]
async fn a_panic_in_a_later_turn_leaves_the_first_turn_committed() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    let call = list.send(InTwoTurns(vec![Push(1)], vec![Push(2), Panic])).deadline(PATIENCE);
    assert_eq!(call.await, Err(CallError::Crashed));
    assert_eq!(read(&list).await, [1]);
}

#[simulated::test]
async fn an_answer_that_is_ready_when_another_future_panics_never_shows_undone_state() {
    let bench = Bench::with(1, |nest| nest.restarts(1000, Duration::from_millis(1))).await;
    // Both second turns are due in the same millisecond, so most rounds run them in one poll.
    for id in 0..20 {
        let list = bench.list(0, id);
        read(&list).await;
        let writes = list.send(InTwoTurns(vec![], vec![Push(1)])).deadline(PATIENCE).at_once();
        let idle = list.send(InTwoTurns(vec![], vec![])).deadline(PATIENCE).at_once();
        let panics = list.send(InTwoTurns(vec![], vec![Panic])).deadline(PATIENCE).at_once();
        let answers = [writes.await, idle.await, panics.await];
        let stored = read(&list).await;
        assert!(
            answers.iter().flatten().all(|answer| stored.starts_with(answer)),
            "{answers:?} {stored:?}"
        );
    }
}

#[simulated::test]
async fn committed_resolves_after_the_commit_even_within_an_atomic_response() {
    let bench = Bench::new(1).await;
    bench.store.set(Commits::Wait);
    let mut answer = bench.list(0, 1).send(PushAndConfirm(7)).deadline(PATIENCE).at_once();
    bench.store.holds().await;
    assert!(is_held(&mut answer).await);
    assert_eq!(bench.diary.lines("confirmed"), [""; 0]);
    bench.store.set(Commits::Pass);
    assert_eq!(answer.await, Ok(vec![7]));
    assert_eq!(bench.diary.lines("confirmed"), ["confirmed Ok(())"]);
}

#[simulated::test]
async fn a_change_that_makes_the_state_too_large_is_undone_and_never_grounds_the_bird() {
    let bench = Bench::with(1, |nest| nest.snapshot_bytes(1000)).await;
    let list = bench.list(0, 1);
    push(&list, 1).await.unwrap();
    for _ in 0..10 {
        let refused = run(&list, [Push(2), Grow(200)]).await;
        let names_limit = |why: &String| why.contains("1000") && why.contains("snapshot_bytes");
        assert!(
            matches!(&refused, Err(CallError::NotEncodable(why)) if names_limit(why)),
            "{refused:?}"
        );
    }
    for _ in 0..10 {
        let late = list.send(InTwoTurns(vec![], vec![Grow(200)])).deadline(PATIENCE).await;
        assert!(matches!(late, Err(CallError::NotEncodable(_))), "{late:?}");
    }
    let half = list.send(InTwoTurns(vec![Push(3)], vec![Grow(200)])).deadline(PATIENCE).await;
    assert_eq!(half, Err(CallError::Interrupted), "its first turn is stored");
    assert_eq!(read(&list).await, [1, 3]);
}

#[simulated::test]
async fn a_long_poll_shares_the_fate_of_the_turn_that_answers_it() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    let poll = list.send(LongPoll()).deadline(PATIENCE).at_once();
    bench.diary.has("polls", 1).await;
    run(&list, [Push(1), Announce]).await.unwrap();
    assert_eq!(poll.await, Ok(vec![1]));

    let poll = list.send(LongPoll()).deadline(PATIENCE).at_once();
    bench.diary.has("polls", 2).await;
    run(&list, [Push(2), Announce, Panic]).await.unwrap_err();
    assert_eq!(poll.await, Err(CallError::Crashed));
}

#[simulated::test]
async fn a_bird_with_a_large_state_begins_a_commit_before_it_has_emptied_its_inbox() {
    let bench = Bench::new(1).await;
    let list = bench.list(0, 1);
    run(&list, [Grow(20_000)]).await.unwrap();
    let before = bench.store.memory.commits();
    // The other calls arrive while the first one holds the bird.
    let first = list.send(Atomically(vec![], vec![])).deadline(PATIENCE).at_once();
    let send = |number| list.send(Do(vec![Push(number)])).deadline(PATIENCE).at_once();
    let calls: Vec<_> = (0..8).map(send).collect();
    first.await.unwrap();
    for call in calls {
        call.await.unwrap();
    }
    assert!(bench.store.memory.commits() > before + 2);
}
