//! Nests that restart under the same name.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::nests::StartError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// A bird with slow calls, which delay its nest's shutdown.
struct Slow;

/// Whether a `Slow` has begun its work.
static WORKS: AtomicBool = AtomicBool::new(false);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Work(Duration);

impl Actor for Slow {
    type Context = Context<Self>;
}

impl Bird for Slow {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

bird!(Slow as "slow" { Work });

impl Handler<Work> for Slow {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, Work(span): Work, _: &mut Context<Self>) -> Self::Result {
        WORKS.store(true, Ordering::Release);
        Box::pin(tokio::time::sleep(span))
    }
}

#[simulated::test]
async fn one_of_several_successors_joins_after_the_old_nest_has_left() {
    let flock = TestFlock::with(3, |nest| nest.species::<Slow>()).await;
    let (_, slow) = start_on::<Slow>(&flock, 2, || ()).await;
    let work = slow.send(Work(Duration::from_secs(3))).at_once();
    flock.eventually(PATIENCE, || async { WORKS.load(Ordering::Acquire) }).await;
    // The old nest takes 3 s to leave, because its bird is busy. New nests with the same name must
    // wait until the old nest is gone. They must not form their own flock, even though their
    // `form_after` of 2 s expires first.
    let old = flock.nest(2).clone();
    let leave = actix::spawn(async move { old.leave().await });
    let leaving = || async {
        let seen = flock.nest(0).nests().await;
        seen.iter().any(|nest| nest.state == flock_actix::nests::NestState::Leaving)
    };
    flock.eventually(PATIENCE, leaving).await;
    let successor = |seed: usize| {
        let seed = flock.nest(seed).address().expect("an address").to_string();
        let nest = Flock::builder("test").name("nest-2").seeds([seed]).species::<Slow>();
        actix::spawn(nest.join())
    };
    let mut joined = Vec::new();
    for join in [successor(0), successor(1), successor(0), successor(1)] {
        match tokio::time::timeout(2 * PATIENCE, join)
            .await
            .expect("it ends before the timeout")
            .expect("no panic")
        {
            Ok(nest) => joined.push(nest),
            Err(StartError::NameTaken(name)) => assert_eq!(name.as_str(), "nest-2"),
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(joined.len(), 1);
    assert_eq!(work.await, Ok(()));
    assert_eq!(leave.await.expect("no panic").expect("it leaves").left_behind, []);
    for nest in [flock.nest(0), flock.nest(1), &joined[0]] {
        let all = || async { nest.nests().await.len() == 3 };
        flock.eventually(PATIENCE, all).await;
    }
}

#[simulated::test]
async fn a_nest_without_seeds_finds_its_flock_again_and_living_birds_keep_their_state() {
    let port = free_address();
    let nest = |name: &str| -> Builder { Flock::builder("again").name(name).species::<Counter>() };
    let first = || nest("nest-1").bind(port.to_string()).kill_on_drop().join();
    let one = first().await.expect("up");
    let two = nest("nest-2").seeds([port.to_string()]).join().await.expect("up");
    let mut kept = None;
    for name in names("robin", 200) {
        one.start::<Counter>(&name, 0).await.expect("it starts");
        if owner(&one, &name).await.as_deref() == Some("nest-2") {
            assert_eq!(counter(&two, &name).send(Add(7)).await, Ok(7));
            kept = Some(name);
            break;
        }
    }
    let robin = kept.expect("nest-2 owns something");
    drop(one);
    // Dropping a nest closes its port in the background.
    let restart = async {
        loop {
            match first().await {
                Err(StartError::Bind { .. }) => tokio::task::yield_now().await,
                joined => break joined.expect("up again"),
            }
        }
    };
    let one = tokio::time::timeout(PATIENCE, restart).await.expect("the port becomes free");
    let (_, fresh) = one.start_or_get::<Counter>(&robin, 0).await.expect("the bird exists");
    assert!(!fresh, "the bird kept running");
    let total = counter(&one, &robin).send(Add(0)).deadline(PATIENCE).await;
    assert_eq!(total, Ok(7));
}

#[simulated::test]
async fn a_nest_without_seeds_that_is_dialled_learns_that_its_name_is_taken() {
    let port = free_address();
    let nest = |name: &str| Flock::builder("twins").name(name);
    let holder = nest("nest-1").join().await.expect("up");
    let seeds = [holder.address().expect("an address").to_string(), port.to_string()];
    let member = nest("nest-2").seeds(seeds).join().await.expect("up");
    let twin = in_time(nest("nest-1").bind(port.to_string()).join()).await;
    assert!(matches!(twin, Err(StartError::NameTaken(_))), "{twin:?}");
    assert_eq!(member.nests().await.len(), 2);
}
