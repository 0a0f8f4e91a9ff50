//! Faults that must reach the events, the health and `/api/cluster`.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;
use flock_actix::store::{Store, Write};
use flock_actix::testing::{MemoryStore, TestFlock};
use flock_actix::watching::{Events, Problem};

use crate::birds::{ChangedRoom, Clerk, Nap, Render, Room, UNLUCKY};
use crate::client::{api, fetch, poll, url};
use crate::common::{Add, Counter, lone, seed, start_on, until};
use crate::fixtures::{flock_with, ground, watched};

async fn is_reported(nest: &Flock, events: &mut Events, words: &[&str]) {
    let has_all = |text: String| words.iter().all(|word| text.contains(word));
    until(events, |event| has_all(event.to_string()).then_some(())).await;
    poll(|| nest.health().problems, |all| all.iter().any(|problem| has_all(problem.to_string())));
}

#[tokio::test]
async fn a_dead_nest_is_one_problem_until_it_is_back_or_forgotten() {
    let mut flock = flock_with(4, 0).await;
    let problems = |flock: &TestFlock, nests: &[&str]| {
        let read = || api(flock.nest(0), "cluster")["problems"].as_array().unwrap().clone();
        poll(read, |all| {
            all.iter().map(|problem| &problem["nest"]).eq(nests)
                && all
                    .iter()
                    .all(|problem| problem["text"].as_str().unwrap().contains("this nest is down"))
        });
    };
    flock.kill(2).await;
    flock.kill(3).await;
    problems(&flock, &["nest-2", "nest-3"]);
    flock.start_nest("nest-2").await;
    problems(&flock, &["nest-3"]);
    flock.nest(0).forget("nest-3").await.unwrap();
    problems(&flock, &[]);
}

#[tokio::test]
async fn grounded_birds_are_a_problem_of_their_nest_until_they_are_revived() {
    let flock = flock_with(2, 0).await;
    let (nest, (name, _)) = (flock.nest(0), start_on::<Counter>(&flock, 1, || 0).await);
    ground(nest, &name).await;
    let problems = || api(nest, "cluster")["problems"].clone();
    let seen = poll(problems, |list| list.to_string().contains("grounded 1 bird,"));
    assert_eq!(seen[0]["nest"], "nest-1");
    nest.revive(&name).await.unwrap();
    let left = poll(problems, |list| !list.to_string().contains("grounded"));
    // The crashes stay a problem for ten minutes.
    assert!(left.as_array().unwrap().len() == 1 && left.to_string().contains("has crashed"));
}

#[tokio::test]
async fn a_misspelt_label_is_named_before_any_bird_needs_it() {
    let nest = lone("test").name("studio").species::<Render>().label("GPU");
    let (mut events, nest) = (nest.events(), nest.join().await.unwrap());
    is_reported(&nest, &mut events, &["render", r#"label "gpu""#, r#"studio has "GPU""#]).await;
    let right = Flock::builder("test").species::<Render>().label("gpu").seeds([seed(&nest)]);
    let _right = right.join().await.unwrap();
    poll(|| nest.health().problems, Vec::is_empty);
}

#[tokio::test]
async fn a_refused_start_or_call_names_the_missing_label() {
    let flock = TestFlock::with(1, |nest| nest.species::<Counter>().label("large")).await;
    let (nest, mut events) = (flock.nest(0), flock.nest(0).events());
    let start = nest.start::<Counter>("one", 0).on("large").on("lagre");
    assert_eq!(start.await, Err(RequestError::NoEligibleNest));
    is_reported(nest, &mut events, &["counter", r#"label "lagre""#, r#"nest-0 has "large""#]).await;
    assert!(!nest.start_many::<Counter>([("many", 0)]).on("ssd").await.all_ok());
    is_reported(nest, &mut events, &["counter", r#"label "ssd""#]).await;
    // This nest hasn't added the species, so only the call knows its labels.
    let call = nest.by_id::<Render>(1).unwrap().send(Add(1));
    assert_eq!(call.await, Err(CallError::NoEligibleNest));
    is_reported(nest, &mut events, &["render", r#"label "gpu""#]).await;
    assert_eq!(nest.health().problems.len(), 3, "`large` isn't missing");
}

#[tokio::test]
async fn a_bird_that_loses_its_nest_names_the_missing_label_awake_or_asleep() {
    let store = MemoryStore::new();
    let host = |nest: flock_actix::Builder| {
        nest.species::<Room>().idle_after::<Room>(Duration::from_millis(50)).store(store.clone())
    };
    let nest = host(lone("test")).join().await.unwrap();
    let other = host(lone("test")).label("gpu").label("ssd").seeds([seed(&nest)]);
    let (mut events, other) = (nest.events(), other.join().await.unwrap());
    poll(|| other.health(), |health| health.ready);
    other.start::<Room>("room-1", 1).on("ssd").await.unwrap();
    other.start::<Counter>("awake", 0).on("gpu").await.unwrap();
    while other.alive("room-1").await.unwrap() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    other.leave().await.unwrap();
    is_reported(&nest, &mut events, &["counter", r#"label "gpu""#]).await;
    assert_eq!(nest.by_id::<Room>(1).unwrap().send(Add(1)).await, Err(CallError::NoEligibleNest));
    is_reported(&nest, &mut events, &["room", r#"label "ssd""#]).await;
}

async fn store_with_a_room() -> MemoryStore {
    let store = MemoryStore::new();
    let nest = lone("test").store(store.clone()).species::<Room>().local().await.unwrap();
    nest.by_id::<Room>(1).unwrap().send(Add(1)).await.unwrap();
    nest.leave().await.unwrap();
    store
}

#[tokio::test]
async fn a_state_that_a_first_call_cannot_read_is_reported() {
    let nest = watched(Flock::builder("test")).store(store_with_a_room().await);
    let nest = nest.species::<ChangedRoom>().local().await.unwrap();
    let mut events = nest.events();
    nest.by_id::<ChangedRoom>(1).unwrap().send(Add(1)).await.unwrap_err();
    is_reported(&nest, &mut events, &["room-1", "can't be read"]).await;
    let (status, text) = fetch(&url(&nest, "/ready"), &[], "");
    assert!(status == 200 && text.contains("species room") && !text.contains("room-1"), "{text}");
}

#[tokio::test]
async fn a_damaged_row_is_reported_until_its_bird_runs() {
    let store = store_with_a_room().await;
    let names = [BirdName::new("room-1").unwrap()];
    let mut row = store.load("test", &names).await.unwrap().remove(0);
    row.record = vec![1, 2, 3].into();
    let seen = Some(row.stamp);
    row.stamp = row.stamp.wrapping_add(1);
    assert_eq!(store.commit("test", &[Write::new(seen, row)]).await, Ok(vec![true]));
    let nest = lone("test").store(store).species::<Room>().local().await.unwrap();
    let (room, mut events) = (nest.by_id::<Room>(1).unwrap(), nest.events());
    room.do_send(Add(1));
    is_reported(&nest, &mut events, &["room-1", "damaged"]).await;
    nest.delete("room-1").await.unwrap();
    assert_eq!(room.send(Add(1)).await, Ok(1), "the cast from before the deletion is dropped");
    let problems = nest.health().problems;
    assert!(matches!(problems[..], [Problem::MessagesLost { messages: 1, .. }]), "{problems:?}");
}

#[tokio::test]
async fn a_failed_hatch_on_demand_is_reported_although_nobody_waits_for_an_answer() {
    let nest = lone("test").species::<Clerk>().local().await.unwrap();
    let mut events = nest.events();
    nest.by_id::<Clerk>(UNLUCKY).unwrap().do_send(Nap(Duration::ZERO));
    is_reported(&nest, &mut events, &["clerk-13", "the database is away"]).await;
}
