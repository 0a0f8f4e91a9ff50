//! Every handler response type behaves the same over the network as in plain actix.

use crate::common::*;
use crate::gated::*;
use flock_actix::BirdRef;
use flock_actix::testing::TestFlock;

async fn afar(flock: &TestFlock) -> BirdRef<Gated> {
    let (name, _) = start_on::<Gated>(flock, 0, || ()).await;
    flock.nest(1).bird(&name).expect("a name")
}

async fn two() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Gated>()).await
}

#[simulated::test]
async fn a_response_future_answers_later_and_delays_no_other_call() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let later = bird.send(Later("future".into())).at_once();
    assert_eq!(bird.send(Now).await, Ok(1));
    open("future");
    assert_eq!(later.await, Ok(0), "the future has the state from its start");
}

#[simulated::test]
async fn a_response_act_future_sees_the_later_state_and_delays_no_other_call() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let later = bird.send(ActLater("act".into())).at_once();
    assert_eq!(bird.send(Now).await, Ok(1));
    open("act");
    assert_eq!(later.await, Ok(101), "the future sees the state at its end");
    assert_eq!(bird.send(Now).await, Ok(102));
}

#[simulated::test]
async fn an_atomic_response_has_exclusive_access_to_the_bird_but_does_not_block_the_thread() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let atomic = bird.send(Atomic("atomic".into())).at_once();
    let next = bird.send(Now).at_once();
    // Calls another bird on the same thread, to show that the thread isn't blocked. These calls
    // arrive after the two above, because all of them use the same link.
    let mut other = 0;
    let neighbour = loop {
        let name = format!("neighbour-{other}");
        let neighbour = flock.nest(1).start::<Gated>(&name, ()).await.expect("it starts");
        if owner(flock.nest(1), &name).await.as_deref() == Some("nest-0") {
            break neighbour;
        }
        other += 1;
    };
    for n in 1..50 {
        assert_eq!(neighbour.send(Now).await, Ok(n));
    }
    let mut next = std::pin::pin!(next);
    assert!(at_once(next.as_mut()).is_none(), "the next message waits");
    open("atomic");
    assert_eq!(atomic.await, Ok(1000));
    assert_eq!(next.await, Ok(1001), "the message is handled after the atomic response");
}

#[simulated::test]
async fn calls_from_one_nest_are_handled_in_order() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let calls: Vec<_> = (0..800).map(|_| bird.send(Now).at_once()).collect();
    for (n, call) in (1..).zip(calls) {
        assert_eq!(call.await, Ok(n));
    }
}
