//! Every handler response type behaves the same over the network as in plain actix.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::common::*;
use actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// A reference from nest 1 to a bird on nest 0.
async fn afar(flock: &TestFlock) -> BirdRef<Slow> {
    let (name, _) = start_on::<Slow>(flock, 0, || ()).await;
    flock.nest(1).bird(&name).expect("a name")
}

async fn two() -> TestFlock {
    TestFlock::with(2, |nest| nest.species::<Slow>()).await
}

#[tokio::test]
async fn a_plain_value_is_returned_at_once() {
    let flock = two().await;
    let bird = afar(&flock).await;
    assert_eq!(bird.send(Now).await, Ok(1));
    assert_eq!(bird.send(Now).await, Ok(2));
}

#[tokio::test]
async fn a_response_future_answers_later_and_delays_no_other_call() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let later = bird.send(Later("future".into())).at_once();
    assert_eq!(bird.send(Now).await, Ok(1));
    gate("future").add_permits(1);
    assert_eq!(later.await, Ok(0), "the future has the state from its start");
}

#[tokio::test]
async fn a_response_act_future_sees_the_later_state_and_delays_no_other_call() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let later = bird.send(ActLater("act".into())).at_once();
    assert_eq!(bird.send(Now).await, Ok(1));
    gate("act").add_permits(1);
    assert_eq!(later.await, Ok(101), "the future sees the state at its end");
    assert_eq!(bird.send(Now).await, Ok(102));
}

#[tokio::test]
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
        let neighbour = flock.nest(1).start::<Slow>(&name, ()).await.expect("it starts");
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
    gate("atomic").add_permits(1);
    assert_eq!(atomic.await, Ok(1000));
    assert_eq!(next.await, Ok(1001), "the message is handled after the atomic response");
}

#[tokio::test]
async fn calls_from_one_nest_are_handled_in_order() {
    let flock = two().await;
    let bird = afar(&flock).await;
    let calls: Vec<_> = (0..800).map(|_| bird.send(Now).at_once()).collect();
    for (n, call) in (1..).zip(calls) {
        assert_eq!(call.await, Ok(n));
    }
}

#[tokio::test]
async fn a_call_that_is_dropped_before_it_is_handled_is_not_handled() {
    let flock = two().await;
    let (_, bird) = start_on::<Slow>(&flock, 0, || ()).await;
    let atomic = bird.send(Atomic("dropped".into())).at_once();
    drop(bird.send(Now).at_once());
    gate("dropped").add_permits(1);
    assert_eq!(atomic.await, Ok(1000));
    assert_eq!(bird.send(Now).await, Ok(1001), "the dropped message was not handled");
}

/// The semaphore with this name. A message handler waits until the test adds a permit.
fn gate(key: &str) -> Arc<Semaphore> {
    static GATES: Mutex<Option<HashMap<String, Arc<Semaphore>>>> = Mutex::new(None);
    let mut gates = GATES.lock().unwrap_or_else(PoisonError::into_inner);
    let new = || Arc::new(Semaphore::new(0));
    gates.get_or_insert_default().entry(key.into()).or_insert_with(new).clone()
}

async fn opened(key: String) {
    let _permit = gate(&key).acquire_owned().await;
}

struct Slow(u64);

impl Actor for Slow {
    type Context = Context<Self>;
}

impl Bird for Slow {
    type Args = ();
    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(0))
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Now;
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Later(String);
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct ActLater(String);
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Atomic(String);

bird!(Slow as "slow" { Now, Later, ActLater, Atomic });

impl Handler<Now> for Slow {
    type Result = u64;
    fn handle(&mut self, _: Now, _: &mut Context<Self>) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl Handler<Later> for Slow {
    type Result = ResponseFuture<u64>;
    fn handle(&mut self, Later(key): Later, _: &mut Context<Self>) -> Self::Result {
        let seen = self.0;
        Box::pin(async move {
            opened(key).await;
            seen
        })
    }
}

impl Handler<ActLater> for Slow {
    type Result = ResponseActFuture<Self, u64>;
    fn handle(&mut self, ActLater(key): ActLater, _: &mut Context<Self>) -> Self::Result {
        Box::pin(opened(key).into_actor(self).map(|(), me, _| {
            me.0 += 100;
            me.0
        }))
    }
}

impl Handler<Atomic> for Slow {
    type Result = AtomicResponse<Self, u64>;
    fn handle(&mut self, Atomic(key): Atomic, _: &mut Context<Self>) -> Self::Result {
        AtomicResponse::new(Box::pin(opened(key).into_actor(self).map(|(), me, _| {
            me.0 += 1000;
            me.0
        })))
    }
}
