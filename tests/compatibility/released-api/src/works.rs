//! Run-time tests. They check that a single nest behaves as documented.

use std::time::Duration;

use flock_actix::{
    Call, CallError, Cast, Cause, Change, Event, Flock, NestState, RequestError, StartError,
};

use crate::birds::{Add, Counter, Friend, Plain, Take};

async fn nest() -> Flock {
    let nest = Flock::builder("canaries").name("nest-1").species::<Counter>().species::<Plain>();
    nest.local().await.expect("it starts")
}

#[actix::test]
async fn birds_are_started_called_and_stopped() {
    let flock = nest().await;
    let mut events = flock.events();
    let robin = flock.start::<Counter>("robin", 40).await.expect("it is started");
    assert_eq!(robin.send(Add(2)).await, Ok(42));
    robin.do_send(Add(1));
    assert_eq!(robin.recipient::<Add>().send(Add(0)).await, Ok(43), "in the order of sending");
    assert_eq!(robin.send(Take(50)).await, Ok(Err("too few".into())));
    let friend = robin.send(Friend("robin".to_owned())).await.expect("an answer");
    assert!(friend.is_bound() && friend == robin);

    let router = flock.router();
    assert_eq!(router.send(Call::new(&robin, Add(1))).await.expect("it runs"), Ok(44));
    router.send(Cast::new(&robin, Add(1))).await.expect("it runs");
    assert_eq!(robin.send(Add(0)).at_once().await, Ok(45));

    let again = flock.start::<Counter>("robin", 0).await;
    assert!(matches!(again, Err(RequestError::AlreadyExists { species: Some(species), nest })
        if species == "counter" && nest.as_str() == "nest-1"));
    let (same, fresh) = flock.start_or_get::<Counter>("robin", 0).await.expect("it lives");
    assert!(!fresh);
    assert_eq!(same.send(Add(0)).await, Ok(45));

    let cause = flock.watch("robin");
    let (cause, stopped) = tokio::join!(cause, flock.stop("robin"));
    assert_eq!((cause, stopped), (Ok(Cause::Stopped), Ok(())));
    assert_eq!(flock.stop("robin").await, Err(RequestError::NoSuchBird));
    assert_eq!(robin.send(Add(1)).await, Err(CallError::NoSuchBird));
    assert_eq!(flock.revive("robin").await, Err(RequestError::NoSuchBird));

    flock.leave().await.expect("it leaves");
    let mut told = Vec::new();
    while let Some(event) = events.recv().await {
        told.push(event);
    }
    let name = robin.name().clone();
    assert!(told.contains(&Event::Started(name.clone())), "{told:?}");
    assert!(told.contains(&Event::Ended(name, Cause::Stopped)), "{told:?}");
}

#[actix::test]
async fn many_birds_are_started_found_and_stopped_by_one_call_each() {
    let flock = nest().await;
    let names = ["robin", "wren", "crow"];
    let some = flock.start_many::<Plain>(names.map(|name| (name, ()))).await;
    assert_eq!((some.len(), some.all_ok(), some.ok().count()), (3, true, 3));
    let again = flock.start_many::<Plain>([("crow", ()), ("owl", ())]).or_roll_back().await;
    let failed = again.into_result().expect_err("there is a crow");
    assert_eq!(failed.failed.len(), 2);
    assert_eq!(flock.count().await, 3);
    assert_eq!(flock.birds(None, 100).await.len(), 3);
    assert_eq!(flock.local_birds().await.len(), 3);
    assert_eq!((flock.alive("crow").await, flock.alive("owl").await), (Ok(true), Ok(false)));
    let crow = flock.whereis("crow").await.expect("a name").expect("it lives");
    assert_eq!(crow.species.as_deref(), Some("Plain"));
    let stopped = flock.stop_many(["wren", "owl"]).await;
    let failed: Vec<_> = stopped.failed().collect();
    assert_eq!(failed, [("owl", &RequestError::NoSuchBird)]);
}

#[actix::test]
async fn a_nest_says_what_it_is_and_what_would_come_of_a_change() {
    let flock = nest().await;
    flock.ready(1, Duration::from_secs(10)).await.expect("it is up");
    flock.start::<Plain>("robin", ()).await.expect("it is started");
    assert_eq!((flock.name(), flock.address()), ("nest-1", None));
    assert_eq!(flock.arbiters().len(), 1);
    let nests = flock.nests().await;
    assert!(matches!(nests.as_slice(), [nest] if nest.me && nest.state == NestState::Up));
    let plan = flock.plan(Change::Join { name: "nest-2".into(), weight: 1 }).await;
    assert_eq!(plan.expect("it can join").birds, 1);
    assert_eq!(flock.counters().await.hatches, 1);
    flock.set_weight(2).await.expect("it may");
    assert_eq!(flock.rebalance().await, Ok(Vec::new()));
    assert_eq!(flock.forget("nest-2").await, Err(RequestError::NoSuchNest));
}

#[actix::test]
async fn a_nest_that_can_t_start_says_why() {
    let twice = Flock::builder("canaries").species::<Plain>().species::<Plain>().local().await;
    assert!(matches!(twice, Err(StartError::DuplicateSpecies("Plain"))), "{twice:?}");
    let unnamed = Flock::builder("").local().await;
    assert!(matches!(unnamed, Err(StartError::BadName(_))), "{unnamed:?}");
}
