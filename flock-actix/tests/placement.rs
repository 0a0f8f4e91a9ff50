//! Birds run only on nests that have their species and labels.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::in_memory::{Checkpoints, Migrate, SnapshotError, Standby};
use flock_actix::nests::NestState;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Problem};
use flock_actix::{Bird, Builder, Flock, Hatching, bird};

use crate::common::{Add, Counter, PATIENCE, Say, Tell, counter, names, owner, seed, until};
use crate::room::{Room, SOON, Store, room};

/// Starts another nest, and waits until the first nest sees it as up.
async fn join(flock: &TestFlock, name: &str, with: impl FnOnce(Builder) -> Builder) -> Flock {
    let nest = with(Flock::builder("test").name(name).seeds([seed(flock.nest(0))]))
        .join()
        .await
        .expect("up");
    let is_up = || async {
        flock
            .nest(0)
            .nests()
            .await
            .iter()
            .any(|member| member.name.as_str() == name && member.state == NestState::Up)
    };
    flock.eventually(PATIENCE, is_up).await;
    nest
}

#[simulated::test]
async fn a_rolling_deploy_that_adds_a_species_loses_nothing_acknowledged() {
    let (flock, store) =
        (TestFlock::with(4, |nest| nest.species::<Counter>()).await, Store::default());
    let (web, counters) = (flock.nest(0), names("counter", 100));
    assert!(web.start_many::<Counter>(counters.iter().map(|name| (name, 0))).await.all_ok());
    assert_eq!(room(web, 0).send(Add(1)).await, Err(CallError::NoEligibleNest));

    let (mut upgraded, mut clients, done) =
        (Vec::new(), Vec::new(), Arc::new(AtomicBool::new(false)));
    for n in 1..4 {
        flock.nest(n).leave().await.expect("it leaves");
        upgraded.push(
            join(&flock, &format!("nest-{n}"), |nest| store.nest(nest).species::<Counter>()).await,
        );
        for id in (0..30).map(|id| id + 100 * n as u32) {
            // Start half of the rooms explicitly. The others start on demand when they are called.
            if id % 2 == 0 {
                web.start::<Room>(&format!("room-{id}"), id).await.expect("it starts");
            }
            let (bird, done) = (room(web, id), done.clone());
            clients.push(tokio::spawn(async move {
                for total in (1..).take_while(|&total| total < 5 || !done.load(Ordering::Relaxed)) {
                    assert_eq!(bird.send(Add(1)).deadline(PATIENCE).await, Ok(total), "room {id}");
                    tokio::time::sleep(SOON / 4).await;
                }
            }));
        }
    }
    for name in &counters {
        assert_eq!(counter(web, name).send(Add(0)).await, Ok(0));
    }
    done.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("all totals are right");
    }
    assert_eq!(store.get().hatches, 90);
}

#[simulated::test]
async fn a_start_with_a_label_runs_on_the_predicted_nest_with_that_label() {
    let flock = TestFlock::with(2, |nest| nest.species::<Counter>()).await;
    let nest = flock.nest(0);
    assert_eq!(nest.start::<Counter>("a", 0).on("gpu").await, Err(RequestError::NoEligibleNest));
    assert_eq!(nest.start::<Counter>("a", 0).on("").await, Err(RequestError::BadLabel("".into())));
    let with_gpu = |nest: Builder| nest.species::<Counter>().label("gpu");
    let _gpus = (join(&flock, "gpu-1", with_gpu).await, join(&flock, "gpu-2", with_gpu).await);
    for name in names("job", 30) {
        for labels in [&["gpu"][..], &[]] {
            let expected = nest.nest_for::<Counter>(&name, labels).expect("a nest").to_string();
            assert!(labels.is_empty() || expected.starts_with("gpu"));
            labels
                .iter()
                .fold(nest.start::<Counter>(&name, 5), |start, &label| start.on(label))
                .await
                .expect("it starts");
            let life =
                counter(flock.nest(1), &name).send(Tell).await.expect("an answer").expect("a life");
            assert!(labels.is_empty() || life.nest.starts_with("gpu"));
            assert_eq!(owner(nest, &name).await, Some(expected));
            flock.nest(1).stop(&name).await.expect("it stops");
            assert_eq!(counter(nest, &name).send(Add(1)).await, Err(CallError::NoSuchBird));
        }
    }
    let many = nest.start_many::<Counter>(names("bulk", 3000).into_iter().map(|name| (name, 0)));
    assert!(many.on("gpu").deadline(PATIENCE).await.all_ok());
    assert!(
        nest.nests().await.iter().all(|member| member.labels.is_empty() == (member.birds == 0))
    );
}

#[simulated::test]
async fn a_bird_without_an_eligible_nest_is_visible_and_continues_when_one_joins() {
    loses_its_only_eligible_nest(TestFlock::new(1).await).await;
}

#[simulated::test]
async fn a_nest_without_species_keeps_unplaced_birds_even_with_weight_0() {
    loses_its_only_eligible_nest(TestFlock::with(1, |nest| nest.weight(0)).await).await;
}

async fn loses_its_only_eligible_nest(flock: TestFlock) {
    let store = Store::default();
    let (web, mut events) = (flock.nest(0), flock.nest(0).events());
    let first = join(&flock, "first", |nest| store.nest(nest)).await;
    assert_eq!(room(web, 7).send(Add(5)).await, Ok(5));
    assert!(matches!(web.start::<Room>("room-404", 404).await, Err(RequestError::HatchFailed(_))));
    first.leave().await.expect("it leaves");

    until(&mut events, |event| matches!(event, Event::NoEligibleNest(_)).then_some(())).await;
    assert_eq!(room(web, 7).send(Add(1)).await, Err(CallError::NoEligibleNest));
    flock
        .eventually(PATIENCE, || async {
            web.health().problems == [Problem::NoEligibleNest { birds: 1 }]
        })
        .await;
    #[cfg(feature = "metrics")]
    assert!(web.metrics().await.contains("flock_unplaced_birds 1"));

    let _second = join(&flock, "second", |nest| {
        store.nest(nest).rebalancing(flock_actix::nests::Rebalancing::Passive)
    })
    .await;
    assert_eq!(room(web, 7).send(Add(1)).await, Ok(6));
    flock.eventually(PATIENCE, || async { web.health().problems.is_empty() }).await;
}

/// A bird that requires the label `ssd`. It replies with the nest that holds its checkpoint.
struct Vault(Checkpoints);

impl Actor for Vault {
    type Context = Context<Self>;
}

impl Bird for Vault {
    type Args = ();
    const NEST_LABELS: &[&str] = &["ssd"];
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.checkpoints()))
    }
}

impl Migrate for Vault {
    type Snapshot = ();
    const STANDBY: Standby = Standby::WHEN_ASKED.spread();
    fn snapshot(&mut self) {}
    fn restore((): (), _: Result<(), SnapshotError>, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(bird.checkpoints()))
    }
}

impl Handler<Say> for Vault {
    type Result = ResponseFuture<String>;
    fn handle(&mut self, _: Say, _: &mut Context<Self>) -> Self::Result {
        let held = self.0.checkpoint();
        Box::pin(async { format!("{:?}", held.await) })
    }
}

bird!(Vault as "vault", migrates { Say });

#[simulated::test]
async fn a_bird_and_its_standby_never_share_a_zone() {
    let flock = TestFlock::with(2, |nest| nest.species::<Vault>().label("ssd").zone("a")).await;
    let vaults =
        flock.nest(0).start_many::<Vault>(names("vault", 20).into_iter().map(|name| (name, ())));
    let vaults = vaults.await.into_result().expect("they start");
    assert_eq!(vaults[0].send(Say("".into())).await, Ok("Err(NoOtherZone)".into()));
    let far = join(&flock, "far", |nest| nest.species::<Vault>().zone("b")).await;
    for vault in vaults {
        flock
            .eventually(PATIENCE, || async {
                vault.send(Say("".into())).await == Ok("Ok(\"far\")".into())
            })
            .await;
    }
    assert_eq!(far.local_birds().await, [], "the nest lacks the label");
}

#[simulated::test]
async fn a_nest_that_waits_for_a_rebalance_stores_checkpoints_if_no_other_nest_can() {
    let vaults = |nest: Builder| nest.species::<Vault>().label("ssd");
    let flock = TestFlock::with(1, move |nest| vaults(nest).zone("a")).await;
    let vault = flock.nest(0).start::<Vault>("vault", ()).await.expect("it starts");
    let passive =
        |nest| vaults(nest).zone("b").rebalancing(flock_actix::nests::Rebalancing::Passive);
    let far = join(&flock, "far", passive).await;
    flock
        .eventually(PATIENCE, || async {
            vault.send(Say("".into())).await == Ok("Ok(\"far\")".into())
        })
        .await;
    assert_eq!(far.local_birds().await, [], "the nest is still waiting");
}
