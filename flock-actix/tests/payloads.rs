//! Messages, answers, arguments and states must arrive unchanged on any nest. If a value can't, it
//! must be refused before it is sent.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::common::{PATIENCE, start_on};
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Value {
    Nothing,
    Patch(Option<Option<u8>>),
    Host(Host),
    Bytes(Vec<u8>),
    Tree(Tree),
    Pay(Pay),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Host {
    Ip(IpAddr),
    Name(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Tree(Vec<Tree>);

/// A value that flock refuses to send, because serde can't decode a `u128` in an internally tagged
/// enum.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Pay {
    Wei { amount: u128 },
}

const PAY: Value = Value::Pay(Pay::Wei { amount: 7 });

fn good_values() -> Vec<Value> {
    vec![
        Value::Patch(None),
        Value::Patch(Some(None)),
        Value::Patch(Some(Some(1))),
        Value::Host(Host::Ip([10, 0, 0, 1].into())),
        Value::Host(Host::Name("a.b".into())),
        Value::Tree((1..60).fold(Tree(vec![]), |tree, _| Tree(vec![tree]))),
        Value::Bytes((0..5_000_000).map(|n| n as u8).collect()),
    ]
}

/// A bird that stores a value and returns it later.
struct Mirror {
    value: Value,
    checkpoints: Checkpoints,
}

/// A message that stores this value in the bird and returns the previous one.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Value")]
struct Swap(Value);

/// A message whose answer contains a [`Pay`], and so can't be sent.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Option<Pay>")]
struct Owed;

/// Makes the bird store an unsendable [`Pay`] value and then request a checkpoint.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<String, String>")]
struct KeepPay;

static HANDLED: AtomicUsize = AtomicUsize::new(0);

impl Actor for Mirror {
    type Context = Context<Self>;
}

impl Bird for Mirror {
    type Args = Value;

    async fn hatch(value: Value, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { value, checkpoints: bird.checkpoints() })
    }
}

impl Migrate for Mirror {
    type Snapshot = Value;

    const STANDBY: Standby = Standby::WHEN_ASKED;

    fn snapshot(&mut self) -> Value {
        self.value.clone()
    }

    fn restore(
        _: Value,
        value: Result<Value, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        Ok(Self { value: value?, checkpoints: bird.checkpoints() })
    }
}

bird!(Mirror as "mirror", migrates { Swap, Owed, KeepPay });

impl Handler<Swap> for Mirror {
    type Result = MessageResult<Swap>;

    fn handle(&mut self, Swap(value): Swap, _: &mut Context<Self>) -> Self::Result {
        HANDLED.fetch_add(1, Ordering::Relaxed);
        MessageResult(std::mem::replace(&mut self.value, value))
    }
}

impl Handler<Owed> for Mirror {
    type Result = MessageResult<Owed>;

    fn handle(&mut self, _: Owed, _: &mut Context<Self>) -> Self::Result {
        MessageResult(Some(Pay::Wei { amount: 1 << 100 }))
    }
}

impl Handler<KeepPay> for Mirror {
    type Result = ResponseFuture<Result<String, String>>;

    fn handle(&mut self, _: KeepPay, _: &mut Context<Self>) -> Self::Result {
        self.value = PAY;
        let held = self.checkpoints.checkpoint();
        Box::pin(async move { held.await.map(|at| at.to_string()).map_err(|why| why.to_string()) })
    }
}

async fn mirrors() -> (TestFlock, [BirdRef<Mirror>; 2]) {
    let flock = TestFlock::with(2, |nest| nest.species::<Mirror>()).await;
    let (name, here) = start_on::<Mirror>(&flock, 0, || Value::Nothing).await;
    let there = flock.nest(1).bird(&name).expect("a name");
    (flock, [here, there])
}

#[simulated::test]
async fn values_arrive_as_they_were_sent_on_every_nest() {
    let (_flock, birds) = mirrors().await;
    for bird in birds {
        for value in good_values() {
            bird.send(Swap(value.clone())).deadline(PATIENCE).await.expect("the message arrives");
            let back = bird.send(Swap(Value::Nothing)).deadline(PATIENCE).await;
            assert!(back.expect("the answer arrives") == value, "{value:?} was changed");
        }
    }
}

#[simulated::test]
async fn a_value_that_cannot_be_decoded_is_refused_on_every_nest() {
    let (flock, birds) = mirrors().await;
    let handled = HANDLED.load(Ordering::Relaxed);
    let mut ends = Vec::new();
    for bird in &birds {
        let message = bird.send(Swap(PAY)).await;
        let at_once = bird.send(Swap(PAY)).at_once().await;
        assert_eq!(message, at_once);
        let answer = bird.send(Owed).await.map(|_| Value::Nothing);
        ends.push([message, answer]);
    }
    assert_eq!(ends[0], ends[1]);
    for end in &ends[0] {
        let Err(CallError::NotEncodable(why)) = end else { panic!("{end:?}") };
        assert!(
            ["mirror: ", "`", "payloads::", "u128", "serde(with"]
                .iter()
                .all(|word| why.contains(word)),
            "{why}"
        );
    }
    assert_eq!(HANDLED.load(Ordering::Relaxed), handled, "no message was handled");
    let start = flock.nest(0).start::<Mirror>("rich", PAY).await;
    assert!(matches!(start, Err(RequestError::NotEncodable(why)) if why.starts_with("mirror: ")));
}

#[simulated::test]
async fn a_checkpoint_fails_if_the_state_cannot_be_decoded() {
    let (_flock, [here, _]) = mirrors().await;
    let held = here.send(KeepPay).await.expect("an answer");
    assert!(held.as_ref().is_err_and(|why| why.contains("u128")), "{held:?}");
}

#[simulated::test]
async fn arguments_and_states_arrive_unchanged_on_the_next_nest() {
    let flock = TestFlock::with(2, |nest| nest.species::<Mirror>()).await;
    let nest = flock.nest(0);
    // Skip the last value, which exceeds the size limit for a bird's state.
    let values = good_values().into_iter().take(6);
    let named = values.flat_map(|value| (0..6).map(move |n| (n, value.clone()))).enumerate();
    let birds: Vec<_> = named.map(|(at, (_, value))| (format!("mirror-{at}"), value)).collect();
    assert!(nest.start_many::<Mirror>(birds.clone()).await.all_ok());
    for (name, value) in &birds {
        let bird: BirdRef<Mirror> = nest.bird(name).expect("a name");
        assert_eq!(
            bird.send(Swap(value.clone())).await.as_ref(),
            Ok(value),
            "the arguments arrive unchanged"
        );
    }
    let moved = flock.nest(1).local_birds().await.len();
    assert!(moved > 5, "{moved}");
    flock.nest(1).leave().await.expect("it leaves");
    for (name, value) in &birds {
        let bird: BirdRef<Mirror> = nest.bird(name).expect("a name");
        let state = bird.send(Swap(Value::Nothing)).deadline(PATIENCE).await;
        assert_eq!(state.as_ref(), Ok(value), "the state arrives unchanged");
    }
}
