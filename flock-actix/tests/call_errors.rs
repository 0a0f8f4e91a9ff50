//! Tests every way a call can fail, for both local and remote callers.

use std::time::Duration;

use crate::common::*;
use crate::gated::{Atomic, Gated, Now, open, reached};
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

async fn seen_from_both(flock: &TestFlock) -> [BirdRef<Counter>; 2] {
    let (name, here) = start_on::<Counter>(flock, 0, || 0).await;
    [here, counter(flock.nest(1), &name)]
}

#[simulated::test]
async fn calls_to_unknown_birds_fail_with_no_such_bird_on_every_nest() {
    let flock = counters(3).await;
    for nest in flock.nests() {
        for name in names("nobody", 10) {
            let call = counter(nest, &name).send(Add(1)).await;
            assert_eq!(call, Err(CallError::NoSuchBird));
        }
    }
}

#[simulated::test]
async fn wrong_species_names_the_species_of_the_bird() {
    let flock = counters(2).await;
    let [here, _] = seen_from_both(&flock).await;
    for nest in flock.nests() {
        let parrot: BirdRef<Parrot> = nest.bird(here.name().as_str()).expect("a name");
        let call = parrot.send(Say("hello".into())).await;
        assert_eq!(call, Err(CallError::WrongSpecies { actual: Some("counter".into()) }));
    }
    assert_eq!(here.send(Add(1)).await, Ok(1), "the bird isn't affected");
}

#[simulated::test]
async fn a_message_that_the_bird_does_not_handle_fails_with_not_heard() {
    let flock = counters(2).await;
    let [here, there] = seen_from_both(&flock).await;
    // `Newer` stands for a later build, in which counters handle more messages.
    let newer: BirdRef<Newer> = flock.nest(1).bird(here.name().as_str()).expect("a name");
    assert_eq!(newer.send(Novelty).await, Err(CallError::NotHeard));
    newer.do_send(Novelty);
    assert_eq!(there.send(Add(1)).await, Ok(1), "the bird isn't affected");
}

#[simulated::test]
async fn a_message_of_another_type_is_not_decodable() {
    let flock = counters(2).await;
    let [here, there] = seen_from_both(&flock).await;
    let newer: BirdRef<Newer> = flock.nest(1).bird(here.name().as_str()).expect("a name");
    let call = newer.send(AddText("one".into())).await;
    assert!(matches!(call, Err(CallError::NotDecodable(_))), "{call:?}");
    assert_eq!(there.send(Add(1)).await, Ok(1), "the bird isn't affected");
}

#[simulated::test]
async fn only_the_call_that_panicked_fails_with_crashed() {
    let flock = counters(2).await;
    for bird in seen_from_both(&flock).await {
        // With `RUST_BACKTRACE`, the first panic of a process can take seconds.
        let before = bird.send(Add(1)).deadline(PATIENCE).at_once();
        let boom = bird.send(Boom).deadline(PATIENCE).at_once();
        let behind = bird.send(Add(5)).deadline(PATIENCE).at_once();
        assert!(before.await.is_ok());
        assert_eq!(boom.await, Err(CallError::Crashed));
        assert_eq!(behind.await, Ok(5), "a new instance answers the waiting call");
    }
}

#[simulated::test]
async fn calls_to_a_grounded_bird_fail_with_its_last_crash() {
    let flock =
        TestFlock::with(2, |n| n.species::<Counter>().restarts(0, Duration::from_secs(60))).await;
    let [here, there] = seen_from_both(&flock).await;
    assert_eq!(there.send(Boom).deadline(PATIENCE).await, Err(CallError::Crashed));
    for bird in [here, there] {
        let call = bird.send(Add(1)).await;
        let Err(CallError::Grounded { reason }) = call else { panic!("{call:?}") };
        assert!(reason.contains("boom"), "{reason}");
    }
}

#[simulated::test]
async fn a_call_is_interrupted_when_the_bird_ends_before_the_answer() {
    let flock = counters(2).await;
    let [here, there] = seen_from_both(&flock).await;
    let calls = [here.send(Ponder).at_once(), there.send(Ponder).at_once()];
    // Calls from one nest arrive in order. So once these two calls are answered, both `Ponder`
    // calls have reached the bird.
    assert!(here.send(Add(1)).await.is_ok() && there.send(Add(1)).await.is_ok());
    assert_eq!(there.send(Retire).await, Ok(()));
    for call in calls {
        assert_eq!(call.await, Err(CallError::Interrupted));
    }
}

#[simulated::test]
async fn a_stop_interrupts_answers_that_never_come() {
    let flock = counters(2).await;
    let [here, there] = seen_from_both(&flock).await;
    let waiting = |bird: &BirdRef<Counter>| bird.send(Ponder).deadline(PATIENCE).at_once();
    let calls = [waiting(&here), waiting(&there)];
    assert!(here.send(Add(1)).await.is_ok() && there.send(Add(1)).await.is_ok());
    assert_eq!(flock.nest(1).stop(here.name().as_str()).await, Ok(()));
    for call in calls {
        assert_eq!(call.await, Err(CallError::Interrupted));
    }
    assert_eq!(there.send(Add(1)).await, Err(CallError::NoSuchBird));
}

#[simulated::test]
async fn a_call_times_out_at_its_deadline_and_is_not_handled_later() {
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>()).await;
    let (name, here) = start_on::<Gated>(&flock, 0, || ()).await;
    let there: BirdRef<Gated> = flock.nest(1).bird(&name).expect("a name");
    let shut = here.send(Atomic("overdue".into())).deadline(PATIENCE).at_once();
    reached("overdue").await;
    let soon = Duration::from_millis(100);
    let calls = (here.send(Now).deadline(soon), there.send(Now).deadline(soon));
    let (a, b) = tokio::join!(calls.0, calls.1);
    assert_eq!((a, b), (Err(CallError::TimedOut), Err(CallError::TimedOut)));
    open("overdue");
    assert_eq!(shut.await, Ok(1000));
    assert_eq!(there.send(Now).await, Ok(1001), "the two overdue calls were not handled");
}

#[simulated::test]
async fn the_outcome_of_a_call_is_unknown_when_its_link_breaks() {
    let mut flock = counters(2).await;
    let (name, _) = start_on::<Counter>(&flock, 1, || 0).await;
    let there = counter(flock.nest(0), &name);
    let call = there.send(Ponder).deadline(PATIENCE).at_once();
    assert_eq!(there.send(Add(1)).await, Ok(1), "the call before it has arrived");
    flock.kill(1).await;
    assert_eq!(call.await, Err(CallError::OutcomeUnknown));
    assert_eq!(
        there.send(Add(1)).deadline(PATIENCE).await,
        Ok(1),
        "the bird runs on the other nest"
    );
}

#[simulated::test]
async fn a_full_inbox_rejects_calls_unless_the_caller_waits() {
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>().inbox_bytes(50_000)).await;
    let (name, here) = start_on::<Gated>(&flock, 0, || ()).await;
    let there: BirdRef<Gated> = flock.nest(1).bird(&name).expect("a name");
    let shut = here.send(Atomic("full".into())).deadline(PATIENCE).at_once();
    reached("full").await;
    let send = |_| here.send(Now).deadline(PATIENCE).at_once();
    let mut calls: Vec<_> = (0..1200).map(send).collect();
    let full = calls.split_off(1100);
    for call in full {
        assert_eq!(call.await, Err(CallError::Overloaded));
    }
    let afar = there.send(Now).await;
    assert_eq!(afar, Err(CallError::Overloaded));
    let patient = here.send(Now).wait_when_full().deadline(PATIENCE).at_once();
    open("full");
    assert_eq!(shut.await, Ok(1000));
    assert!(patient.await.is_ok(), "the call waits for room");
    let mut handled = 0;
    for call in calls {
        match call.await {
            Ok(_) => handled += 1,
            Err(error) => assert_eq!(error, CallError::Overloaded),
        }
    }
    assert!((100..1100).contains(&handled), "{handled} calls have fitted into 50 kB");
}

#[simulated::test]
async fn calls_from_a_nest_that_has_left_fail_with_leaving() {
    let flock = counters(2).await;
    let [here, there] = seen_from_both(&flock).await;
    flock.nest(1).leave().await.expect("it leaves");
    assert_eq!(there.send(Add(1)).await, Err(CallError::Leaving));
    assert_eq!(here.send(Add(1)).await, Ok(1));
}

#[simulated::test]
async fn a_call_too_large_for_the_wire_is_not_encodable() {
    let flock = counters(2).await;
    let parrot = |nest: &Flock| nest.bird::<Parrot>("polly").expect("a name");
    flock.nest(0).start::<Parrot>("polly", "Polly".into()).await.expect("it starts");
    let long = "x".repeat(17 << 20);
    let home = owner(flock.nest(0), "polly").await.expect("an owner");
    let afar = flock.nests().find(|nest| nest.name() != home).expect("another nest");
    let call = parrot(afar).send(Say(long)).await;
    assert!(matches!(call, Err(CallError::NotEncodable(_))));
    assert_eq!(parrot(afar).send(Say("hi".into())).await, Ok("Polly: hi".into()));
}

/// The counter species as a later build defines it, with more messages.
struct Newer;

impl Actor for Newer {
    type Context = Context<Self>;
}

impl Bird for Newer {
    type Args = u64;
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Novelty;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct AddText(String);

bird!(Newer as "counter" { Novelty, AddText as "Add" });

impl Handler<Novelty> for Newer {
    type Result = ();
    fn handle(&mut self, _: Novelty, _: &mut Context<Self>) {}
}

impl Handler<AddText> for Newer {
    type Result = ();
    fn handle(&mut self, _: AddText, _: &mut Context<Self>) {}
}
