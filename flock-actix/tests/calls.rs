//! Calls and casts by name.

use std::time::Duration;

use crate::common::*;
use crate::gated::{Atomic, Gated, Now, open};
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{BirdRef, Call, Cast, Flock};
use tokio::task::JoinSet;
use tokio::time::Instant;

const SHORT: Duration = Duration::from_millis(150);

#[simulated::test]
async fn a_call_without_a_deadline_has_five_seconds() {
    let flock = counters(2).await;
    let (name, here) = start_on::<Counter>(&flock, 0, || 0).await;
    let there = counter(flock.nest(1), &name);
    let begun = Instant::now();
    let (here, there) = tokio::join!(here.send(Ponder).at_once(), there.send(Ponder));
    assert_eq!((here, there), (Err(CallError::TimedOut), Err(CallError::TimedOut)));
    let took = begun.elapsed();
    assert!((5000..8000).contains(&took.as_millis()), "{took:?}");
}

#[simulated::test]
async fn a_call_can_have_its_own_deadline() {
    let flock = counters(2).await;
    let (name, here) = start_on::<Counter>(&flock, 0, || 0).await;
    for bird in [here, counter(flock.nest(1), &name)] {
        let begun = Instant::now();
        assert_eq!(bird.send(Ponder).deadline(SHORT).await, Err(CallError::TimedOut));
        let took = begun.elapsed();
        assert!(took >= SHORT && took < SHORT * 20, "{took:?}");
        assert_eq!(bird.send(Add(1)).deadline(PATIENCE).await.map(|_| ()), Ok(()));
    }
}

#[simulated::test]
async fn a_call_that_was_dropped_before_it_was_handled_is_not_handled_on_another_nest_either() {
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>()).await;
    let (name, here) = start_on::<Gated>(&flock, 1, || ()).await;
    let there = flock.nest(0).bird::<Gated>(&name).expect("a name");
    let other =
        flock.nest(0).bird::<Gated>(&start_on::<Gated>(&flock, 1, || ()).await.0).expect("a name");
    for (bird, gate) in [(here, "dropped here"), (there, "dropped there")] {
        let before = bird.send(Now).await.expect("an answer");
        let busy = bird.send(Atomic(gate.into())).at_once();
        let given_up: Vec<_> = (0..10).map(|_| bird.send(Now).at_once()).collect();
        drop(given_up);
        let last = bird.send(Now).at_once();
        // Wait for the cancellations to arrive. This call follows them to the same nest, so they
        // have arrived once it is answered.
        other.send(Now).await.expect("an answer");
        open(gate);
        assert_eq!(busy.await, Ok(before + 1000));
        assert_eq!(last.await, Ok(before + 1001));
    }
}

#[simulated::test]
async fn a_reference_is_made_without_asking_anybody() {
    let flock = counters(3).await;
    // `Flock::bird` succeeds even though no bird of this name exists yet.
    let early: Vec<BirdRef<Counter>> =
        flock.nests().map(|nest| nest.bird("later").expect("a name")).collect();
    for bird in &early {
        assert_eq!(bird.send(Add(1)).await, Err(CallError::NoSuchBird));
    }
    flock.nest(1).start::<Counter>("later", 0).await.expect("it starts");
    for (n, bird) in early.iter().enumerate() {
        assert_eq!(
            bird.send(Add(1)).await,
            Ok(n as u64 + 1),
            "the reference finds a bird that started later"
        );
    }
}

#[simulated::test]
async fn the_router_takes_calls_and_casts_on_every_nest() {
    let flock = counters(3).await;
    let robin = flock.nest(0).start::<Counter>("robin", 0).await.expect("it starts");
    let mut total = 0;
    for nest in flock.nests() {
        let (router, bird) = (nest.router(), counter(nest, "robin"));
        total += 1;
        let called = router.send(Call::new(&bird, Add(1))).await.expect("a router");
        assert_eq!(called, Ok(total));
        router.send(Cast::new(&bird, Add(10))).await.expect("a router");
        router.do_send(Cast::new(&bird, Add(10)));
        total += 20;
        flock.eventually(PATIENCE, || async { robin.send(Add(0)).await == Ok(total) }).await;
        let nobody = counter(nest, "nobody");
        let called = router.send(Call::new(&nobody, Add(1))).await.expect("a router");
        assert_eq!(called, Err(CallError::NoSuchBird));
    }
}

#[simulated::test]
async fn casts_from_every_nest_arrive_once_each() {
    let flock = counters(3).await;
    let robin = flock.nest(0).start::<Counter>("robin", 0).await.expect("it starts");
    for nest in flock.nests() {
        let bird = counter(nest, "robin");
        (0..200).for_each(|_| bird.do_send(Add(1)));
        bird.recipient::<Add>().do_send(Add(1000));
    }
    flock.eventually(PATIENCE, || async { robin.send(Add(0)).await == Ok(3600) }).await;
    assert_eq!(robin.send(Add(0)).await, Ok(3600));
}

#[simulated::test]
async fn a_recipient_handles_one_type_of_message_from_every_nest() {
    let flock = counters(2).await;
    flock.nest(0).start::<Counter>("robin", 40).await.expect("it starts");
    for (n, nest) in flock.nests().enumerate() {
        let recipient = counter(nest, "robin").recipient::<Add>();
        assert_eq!(recipient.name().as_str(), "robin");
        assert_eq!(recipient.send(Add(1)).await, Ok(41 + n as u64));
    }
}

#[simulated::test]
async fn a_reference_is_encoded_as_its_name_and_is_unbound_when_decoded_outside_a_flock() {
    let flock = Flock::builder("calls").species::<Counter>().local().await.expect("a nest");
    let robin = flock.start::<Counter>("robin", 0).await.expect("it starts");
    let written = rmp_serde::to_vec(&robin).expect("it is written");
    assert_eq!(rmp_serde::from_slice::<String>(&written).expect("a text"), "robin");
    let loose: BirdRef<Counter> = rmp_serde::from_slice(&written).expect("it is read");
    assert!(!loose.is_bound());
    assert_eq!(loose.send(Add(1)).await, Err(CallError::Unbound));
}

/// A nest must flush its buffered calls and replies early, while some callers still have work to
/// do. If it flushed only when idle, the two nests would take turns instead of working in parallel.
/// Only real threads can do that.
#[tokio::test]
async fn many_callers_keep_both_nests_busy_at_the_same_time() {
    const CALLERS: usize = 256;
    const CALLS: usize = 50;
    let flock = counters(2).await;
    // Long names make the calls large enough that they don't all fit into one write.
    let birds = names(&"bird".repeat(20), 600);
    start_all(flock.nest(0), &birds).await;
    let there = flock.nest(1).local_birds().await;
    let there: Vec<_> = there.iter().map(|bird| counter(flock.nest(0), bird.as_str())).collect();
    assert!(there.len() >= 100, "{} of 600", there.len());
    // Opens the link before the writes are counted.
    assert_eq!(there[0].send(Add(1)).await, Ok(1));

    let written = async || {
        let (asks, answers) = (flock.nest(0).counters().await, flock.nest(1).counters().await);
        [("calls", asks.call_writes), ("answers", answers.call_writes)]
    };
    let before = written().await;
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let bird = there[caller % there.len()].clone();
        callers.spawn(async move {
            for _ in 0..CALLS {
                bird.send(Add(1)).await.expect("an answer");
            }
        });
    }
    callers.join_all().await;
    for ((what, before), (_, after)) in before.into_iter().zip(written().await) {
        let frames = CALLERS * CALLS / (after - before) as usize;
        println!("{frames} {what} in each write");
        assert!(frames <= CALLERS / 2, "{frames} {what} in each write, of {CALLERS} under way");
    }
}

/// A socket write costs as much as a dozen calls. So all calls from one iteration of a worker's
/// event loop should share one write.
#[tokio::test]
async fn callers_of_one_turn_share_a_write() {
    const CALLERS: usize = 20;
    const CALLS: usize = 50;
    let flock = counters(2).await;
    let birds = names("bird", 100);
    start_all(flock.nest(0), &birds).await;
    let there = flock.nest(1).local_birds().await;
    let there: Vec<_> = there.iter().map(|bird| counter(flock.nest(0), bird.as_str())).collect();
    let (done, all_done) = tokio::sync::oneshot::channel();
    let worker = flock.nest(0).arbiters().into_iter().next().expect("a worker");
    let before = flock.nest(0).counters().await.call_writes;
    worker.spawn_fn(move || {
        let mut callers = JoinSet::new();
        for caller in 0..CALLERS {
            let bird = there[caller % there.len()].clone();
            callers.spawn_local(async move {
                for _ in 0..CALLS {
                    bird.send(Add(1)).await.expect("an answer");
                }
            });
        }
        tokio::task::spawn_local(async move {
            callers.join_all().await;
            let _ = done.send(());
        });
    });
    all_done.await.expect("no caller fails");
    let frames = CALLERS * CALLS / (flock.nest(0).counters().await.call_writes - before) as usize;
    println!("{frames} calls in each write");
    assert!(frames >= CALLERS / 5, "{frames} calls in each write, of {CALLERS} under way");
}

#[simulated::test]
async fn every_call_ends_once_and_in_time_while_nests_come_and_go() {
    let mut flock = counters(3).await;
    let birds = names("bird", 60);
    start_all(flock.nest(0), &birds).await;
    let deadline = Duration::from_secs(4);
    let mut calls = Vec::new();
    for round in 0..30 {
        for name in &birds {
            let call = counter(flock.nest(0), name).send(Add(1)).deadline(deadline).at_once();
            calls.push(tokio::spawn(async move {
                let begun = Instant::now();
                (call.await, begun.elapsed())
            }));
        }
        match round {
            10 => flock.kill(2).await,
            20 => drop(flock.start_nest("nest-3").await),
            _ => tokio::task::yield_now().await,
        }
    }
    let (mut ok, mut failed) = (0, 0);
    for call in calls {
        let (outcome, took) = call.await.expect("no panic");
        assert!(took < deadline * 3, "{took:?}");
        match outcome {
            Ok(_) => ok += 1,
            // These calls were in progress on the nest that died.
            Err(CallError::OutcomeUnknown | CallError::TimedOut) => failed += 1,
            Err(other) => panic!("{other}"),
        }
    }
    println!("{ok} answered, {failed} lost with the nest");
    assert!(ok >= 1200, "only {ok} answered");
}
