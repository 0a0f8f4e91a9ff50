//! Tests quorums: during a network partition, only the side with enough nests runs birds.

use std::time::Duration;

use crate::common::*;
use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::nests::{Policy, StartError};
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;

/// Starts nests that run birds only while a majority of the flock is up.
async fn majority_of(nests: usize) -> TestFlock {
    let describe = |nest: flock_actix::Builder| {
        let nest = nest.species::<Counter>().policy(Policy::Majority);
        nest.stable_after(Duration::from_millis(300))
    };
    TestFlock::with(nests, describe).await
}

async fn quorum_lost(events: &mut flock_actix::watching::Events) {
    until(events, |event| (*event == Event::QuorumLost).then_some(())).await;
}

#[simulated::test]
async fn the_minority_stops_during_a_partition_and_continues_afterwards() {
    let flock = majority_of(3).await;
    let birds = names("bird", 30);
    start_all(flock.nest(0), &birds).await;
    let mut events = flock.nest(0).events();
    flock.partition(&[0], &[1, 2]);
    quorum_lost(&mut events).await;
    let none_here = || async { flock.nest(0).local_birds().await.is_empty() };
    flock.eventually(PATIENCE, none_here).await;
    for name in &birds {
        let call = counter(flock.nest(0), name).send(Add(1)).await;
        assert!(matches!(call, Err(CallError::NoQuorum)), "{name}: {call:?}");
    }
    let start = flock.nest(0).start::<Counter>("new", 0).await;
    assert!(matches!(start, Err(RequestError::NoQuorum)), "{start:?}");
    let stop = flock.nest(0).stop(&birds[0]).await;
    assert!(matches!(stop, Err(RequestError::NoQuorum)), "{stop:?}");
    let not_yet = flock.nest(0).ready(1, Duration::from_millis(50)).await;
    assert!(matches!(not_yet, Err(RequestError::TimedOut)), "{not_yet:?}");

    // The majority runs all birds, and no other nest runs any.
    for name in &birds {
        let call = counter(flock.nest(1), name).send(Add(1)).deadline(PATIENCE).await;
        assert!(call.is_ok(), "{name}: {call:?}");
    }
    assert_eq!(homes(&flock).await.len(), 30);
    flock.nest(2).start::<Counter>("new", 0).await.expect("it starts");

    flock.heal();
    flock.agree().await;
    until(&mut events, |event| (*event == Event::QuorumFound).then_some(())).await;
    flock.nest(0).ready(3, PATIENCE).await.expect("all nests are up");
    for name in birds.iter().chain([&"new".to_owned()]) {
        let call = counter(flock.nest(0), name).send(Add(1)).deadline(PATIENCE).await;
        assert!(call.is_ok(), "{name}: {call:?}");
    }
    flock.one_life_each(31, PATIENCE).await;
}

#[simulated::test]
async fn nests_that_are_dead_for_good_can_be_forgotten() {
    let mut flock = majority_of(3).await;
    let birds = names("bird", 30);
    start_all(flock.nest(0), &birds).await;
    let forget = flock.nest(0).forget("nest-1").await;
    assert!(matches!(forget, Err(RequestError::NestAlive)), "{forget:?}");
    let forget = flock.nest(0).forget("nest-7").await;
    assert!(matches!(forget, Err(RequestError::NoSuchNest)), "{forget:?}");
    let mut events = flock.nest(0).events();
    flock.kill(1).await;
    flock.kill(2).await;
    quorum_lost(&mut events).await;
    let call = counter(flock.nest(0), &birds[0]).send(Add(1)).await;
    assert!(matches!(call, Err(CallError::NoQuorum)), "{call:?}");
    // `forget` removes a dead nest from the members, but removing one isn't enough. Two members
    // remain and only one is up, which is not a majority.
    flock.nest(0).forget("nest-1").await.expect("it is dead");
    let call = counter(flock.nest(0), &birds[0]).send(Add(1)).await;
    assert!(matches!(call, Err(CallError::NoQuorum)), "{call:?}");
    flock.nest(0).forget("nest-2").await.expect("it is dead");
    for name in &birds {
        let call = counter(flock.nest(0), name).send(Add(1)).deadline(PATIENCE).await;
        assert!(call.is_ok(), "{name}: {call:?}");
    }
}

#[simulated::test]
async fn ready_returns_when_a_dead_nest_is_forgotten_before_the_birds_have_stopped() {
    let describe =
        |nest: flock_actix::Builder| nest.policy(Policy::Majority).stable_after(PATIENCE * 4);
    let mut flock = TestFlock::with(2, describe).await;
    let mut events = flock.nest(0).events();
    flock.kill(1).await;
    until(&mut events, |event| matches!(event, Event::Outnumbered { .. }).then_some(())).await;
    let mut ready = std::pin::pin!(flock.nest(0).ready(1, PATIENCE));
    let early = tokio::time::timeout(Duration::from_millis(50), &mut ready).await;
    assert!(early.is_err(), "one of two nests is no majority: {early:?}");
    flock.nest(0).forget("nest-1").await.expect("it is dead");
    ready.await.expect("the only nest is a majority");
}

#[simulated::test]
async fn a_forgotten_nest_that_is_alive_joins_again() {
    let flock = majority_of(3).await;
    start_all(flock.nest(0), &names("bird", 30)).await;
    flock.partition(&[2], &[0, 1]);
    let gone = || async { flock.nest(0).nests().await.len() == 2 };
    flock.eventually(PATIENCE, gone).await;
    let mut events = flock.nest(2).events();
    flock.nest(0).forget("nest-2").await.expect("no nest sees nest-2 as alive");
    flock.heal();
    until(&mut events, |event| (*event == Event::Renewed).then_some(())).await;
    flock.agree().await;
    flock.one_life_each(30, PATIENCE).await;
}

#[simulated::test]
async fn a_flock_starts_once_enough_nests_are_up() {
    let describe =
        |nest: flock_actix::Builder| nest.species::<Counter>().policy(Policy::Majority).expect(3);
    let mut flock = TestFlock::with(1, describe).await;
    let start = flock.nest(0).start::<Counter>("bird", 0).await;
    assert!(matches!(start, Err(RequestError::NoQuorum)), "{start:?}");
    let alone = flock.nest(0).ready(1, Duration::from_millis(50)).await;
    assert!(matches!(alone, Err(RequestError::TimedOut)), "{alone:?}");
    let first = flock.nest(0).clone();
    let ready = tokio::spawn(async move { first.ready(1, PATIENCE).await });
    flock.start_nest("nest-1").await;
    ready.await.expect("no panic").expect("two nests are up");
    flock.nest(0).start::<Counter>("bird", 0).deadline(PATIENCE).await.expect("it starts");
}

#[simulated::test]
async fn a_quorum_can_be_a_fixed_number_of_nests() {
    let describe = |nest: flock_actix::Builder| nest.species::<Counter>().policy(Policy::Quorum(2));
    let mut flock = TestFlock::with(1, describe).await;
    let start = flock.nest(0).start::<Counter>("bird", 0).await;
    assert!(matches!(start, Err(RequestError::NoQuorum)), "{start:?}");
    flock.start_nest("nest-1").await;
    flock.nest(0).ready(2, PATIENCE).await.expect("two nests are up");
    flock.nest(0).start::<Counter>("bird", 0).deadline(PATIENCE).await.expect("it starts");
}

#[simulated::test]
async fn a_new_nest_learns_why_it_cannot_join_a_minority() {
    let nest = |name: &str, seeds: Vec<String>| {
        let nest = Flock::builder("pods").name(name).seeds(seeds).policy(Policy::Majority);
        nest.expect(3).kill_on_drop()
    };
    let one = nest("pod-1", Vec::new()).join().await.expect("up");
    let seeds = || vec![seed(&one)];
    let mut events = one.events();
    let two = nest("pod-2", seeds()).join().await.expect("up");
    let three = nest("pod-3", seeds()).join().await.expect("up");
    // Wait until `pod-1` sees `pod-3`. The quorum size is based only on nests that `pod-1` has
    // seen.
    let is_third = |event: &Event| matches!(event, Event::NestUp(nest) if nest.as_str() == "pod-3");
    until(&mut events, |event| is_third(event).then_some(())).await;
    // Until `pod-3` has its vote, the loss of `pod-2` alone would cost the quorum.
    tokio::time::sleep(Duration::from_secs(2)).await;
    drop((two, three));
    let missing = until(&mut events, |event| match event {
        Event::Outnumbered { up: 1, missing } => Some(missing.clone()),
        _ => None,
    });
    let missing = missing.await;
    let error = nest("pod-4", seeds()).join().await.expect_err("too few nests are up");
    let StartError::TooFewNests { up: 1, missing: told } = &error else { panic!("{error}") };
    assert_eq!(*told, missing);
    assert_eq!(told.iter().map(|nest| nest.as_str()).collect::<Vec<_>>(), ["pod-2", "pod-3"]);
    assert!(error.to_string().contains("pod-2, pod-3") && error.to_string().contains("forget"));
    for dead in ["pod-2", "pod-3"] {
        one.forget(dead).await.expect("it is dead");
    }
    nest("pod-4", seeds()).join().await.expect("enough nests are up");
}
