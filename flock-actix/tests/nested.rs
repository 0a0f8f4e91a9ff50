//! Birds whose `hatch` starts other birds by name and waits for them.

use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, BirdRef, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

/// A bird that starts its children while it hatches. So the children exist whenever the parent
/// runs, even after it has moved or restarted.
struct Parent(Vec<String>);

/// Asks for the names of the bird's children.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
struct Brood;

/// The children that a parent starts. Each of them has a plan of its own.
#[derive(Clone, Serialize, Deserialize)]
struct Plan {
    children: Vec<(String, Plan)>,
    patience: Duration,
}

impl Actor for Parent {
    type Context = Context<Self>;
}

impl Bird for Parent {
    type Args = Plan;

    async fn hatch(plan: Plan, bird: &Hatching) -> anyhow::Result<Self> {
        let mut brood = Vec::new();
        for (child, plan_of_child) in plan.children {
            let child_of = bird.flock().start_or_get::<Self>(&child, plan_of_child);
            child_of.deadline(plan.patience).await?;
            brood.push(child);
        }
        Ok(Self(brood))
    }
}

bird!(Parent as "nested-parent" { Brood });

impl Handler<Brood> for Parent {
    type Result = MessageResult<Brood>;

    fn handle(&mut self, _: Brood, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.0.clone())
    }
}

fn parent(nest: &Flock, name: &str) -> BirdRef<Parent> {
    nest.bird(name).expect("a name")
}

fn childless() -> Plan {
    Plan { children: Vec::new(), patience: PATIENCE }
}

fn three_deep(name: &str) -> Plan {
    let child = Plan { children: vec![(format!("{name}-c-c"), childless())], ..childless() };
    Plan { children: vec![(format!("{name}-c"), child)], ..childless() }
}

async fn parents(nests: usize) -> TestFlock {
    TestFlock::with(nests, |nest| nest.species::<Parent>().species::<Counter>()).await
}

/// Checks the parents with these names, their children and their grandchildren. Each bird must have
/// one instance and know its children.
async fn all_there(flock: &TestFlock, families: &[String]) {
    for name in families {
        for (bird, brood) in [
            (name.clone(), vec![format!("{name}-c")]),
            (format!("{name}-c"), vec![format!("{name}-c-c")]),
            (format!("{name}-c-c"), vec![]),
        ] {
            for nest in flock.nests() {
                let told = parent(nest, &bird).send(Brood).deadline(PATIENCE).await;
                assert_eq!(told.as_ref(), Ok(&brood), "{bird} from {}", nest.name());
            }
        }
    }
    let one_each = || async {
        let mut all = 0;
        for nest in flock.nests() {
            all += nest.local_birds().await.len();
        }
        all == 3 * families.len()
    };
    flock.eventually(PATIENCE, one_each).await;
    assert_eq!(homes(flock).await.len(), 3 * families.len());
}

#[simulated::test]
async fn a_hatch_can_start_birds_whose_hatches_start_birds_on_any_nest() {
    let flock = parents(3).await;
    let families = names("family", 20);
    for (n, name) in families.iter().enumerate() {
        let start = flock.nest(n % 3).start::<Parent>(name, three_deep(name)).deadline(PATIENCE);
        start.await.expect("it starts");
    }
    all_there(&flock, &families).await;
}

#[simulated::test]
async fn hatches_start_birds_while_a_nest_joins_and_another_leaves() {
    let mut flock = parents(2).await;
    let mut families = names("family", 20);
    for name in &families {
        flock.nest(0).start::<Parent>(name, three_deep(name)).await.expect("it starts");
    }
    // Starts more parents while one nest joins and another one leaves.
    let (nest, late) = (flock.nest(0).clone(), names("late", 60));
    families.extend(late.iter().cloned());
    let starts = actix::spawn(async move {
        for name in late {
            let start = nest.start::<Parent>(&name, three_deep(&name)).deadline(PATIENCE);
            start.await.unwrap_or_else(|e| panic!("{name}: {e}"));
        }
    });
    flock.start_nest("nest-2").await;
    flock.nest(1).leave().await.expect("it leaves");
    flock.kill(1).await;
    starts.await.expect("all start");
    flock.agree().await;
    all_there(&flock, &families).await;
}

/// A bird whose first nest begins to leave during its hatch.
struct Latecomer;

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Failure {
    Error,
    Panic,
    OnEveryNest,
}

impl Actor for Latecomer {
    type Context = Context<Self>;
}

impl Bird for Latecomer {
    type Args = (String, Failure);

    async fn hatch((leaver, failure): Self::Args, bird: &Hatching) -> anyhow::Result<Self> {
        if bird.nest().as_str() != leaver {
            anyhow::ensure!(!matches!(failure, Failure::OnEveryNest), "not here either");
            return Ok(Self);
        }
        // Fails as a nested start would, but without an await, at which the move could come first.
        at_once(bird.flock().leave());
        assert!(!matches!(failure, Failure::Panic), "the nest is leaving");
        Err(RequestError::Leaving.into())
    }
}

bird!(Latecomer as "nested-latecomer" {});

async fn start_on_a_nest_that_leaves(failure: Failure) -> Result<(), RequestError> {
    let flock = TestFlock::with(2, |nest| nest.species::<Latecomer>().species::<Counter>()).await;
    let (name, _) = start_on::<Counter>(&flock, 1, || 0).await;
    flock.nest(0).stop(&name).await.expect("it stops");
    let args = (flock.nest(1).name().to_string(), failure);
    let started = flock.nest(0).start::<Latecomer>(&name, args).deadline(PATIENCE).await;
    assert_eq!(in_time(flock.nest(1).leave()).await.expect("it leaves").left_behind, []);
    assert_eq!(flock.nest(0).whereis(&name).await.expect("a name").is_some(), started.is_ok());
    started.map(drop)
}

#[simulated::test]
async fn a_first_hatch_that_fails_on_a_leaving_nest_is_left_to_the_next_nest() {
    assert_eq!(start_on_a_nest_that_leaves(Failure::Error).await, Ok(()));
    assert_eq!(start_on_a_nest_that_leaves(Failure::Panic).await, Ok(()));
    let failed = start_on_a_nest_that_leaves(Failure::OnEveryNest).await;
    assert!(matches!(failed, Err(RequestError::HatchFailed(_))), "{failed:?}");
}

#[simulated::test]
async fn hatches_that_wait_for_each_other_end_at_their_deadlines_and_delay_no_others() {
    let patience = Duration::from_secs(1);
    let flock = parents(2).await;
    // A deadlock: the parent's hatch waits for the child, and the child's hatch waits for the
    // parent.
    for n in 0..10 {
        let [one, other] = ["one", "other"].map(|prefix| format!("{prefix}-{n}"));
        let back = Plan { children: vec![(one.clone(), childless())], patience };
        let plan = Plan { children: vec![(other.clone(), back)], patience: 3 * patience };
        let nest = flock.nest(n % 2).clone();
        let start = actix::spawn(async move {
            nest.start::<Parent>(&one, plan).deadline(PATIENCE).await.map(drop)
        });
        // Other birds can be started and called while this parent and child are waiting.
        for name in names(&format!("bystander-{n}"), 5) {
            flock.nest(0).start::<Counter>(&name, 0).deadline(patience).await.expect("it starts");
            assert_eq!(counter(flock.nest(1), &name).send(Add(1)).await, Ok(1));
        }
        let ended = tokio::time::timeout(PATIENCE, start).await.expect("it ends");
        match ended.expect("no panic") {
            Ok(()) => {
                let told = parent(flock.nest(0), &format!("one-{n}")).send(Brood).await;
                assert_eq!(told, Ok(vec![other]));
            }
            Err(RequestError::HatchFailed(why)) => {
                assert!(why.contains("the deadline passed"), "{why}");
            }
            Err(other) => panic!("{other}"),
        }
    }
}
