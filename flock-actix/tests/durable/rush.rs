//! Which calls `shed_after` refuses, and which changes share a commit.

use std::ops::Range;
use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::watching::{Bottleneck, Problem};
use flock_actix::{BirdRef, Call, Flock, Hatching, MethodError, Stored, species};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::bench::*;

const TARGET: Duration = Duration::from_millis(200);

/// Stalls with these ids take two seconds to hatch.
const SLOW: Range<u64> = 100_000..200_000;

struct Stall {
    sales: Stored<u64>,
    flock: Flock,
    diary: Diary,
}

/// Makes a sale at this stall.
#[derive(Serialize, Deserialize)]
struct Errand(u64);

impl Job for Errand {
    type Output = bool;

    async fn run(self, attempt: Attempt) -> Result<bool, AttemptError> {
        let nest = attempt.flock();
        while bottleneck(nest).is_none() {
            sleep(TARGET / 10).await;
        }
        Ok(stall(nest, self.0).sell().deadline(PATIENCE).await.is_ok())
    }
}

#[species("stall", id = u64)]
impl Stall {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        if SLOW.contains(&id) {
            sleep(10 * TARGET).await;
        }
        Ok(Self {
            sales: bird.state()?,
            flock: bird.flock().clone(),
            diary: bird.data::<Diary>()?.clone(),
        })
    }

    #[message(type = Sell)]
    fn sell(&mut self) -> u64 {
        *self.sales.write() += 1;
        *self.sales.read()
    }

    #[message(type = Tip)]
    fn tip(&mut self) {
        *self.sales.write() += 1;
    }

    fn block(&self) {
        std::thread::sleep(Duration::from_millis(5));
    }

    fn refer(&mut self, to: u64) -> Result<(), MethodError> {
        Ok(self.sales.deliver(&stall(&self.flock, to), Tip {})?)
    }

    fn send_out(&mut self, to: u64) -> Result<(), MethodError> {
        Ok(self.sales.run("errand", Errand(to)).map(drop)?)
    }

    fn returned(&mut self, done: Done<Errand>) {
        self.diary.note(format!("errand {:?}", done.result.ok()));
    }

    /// Calls another stall once the nest sheds: directly, and through the router.
    fn haggle(&self, with: u64) {
        let Self { flock, diary, .. } = self;
        let nest = flock.clone();
        let diary = diary.clone();
        actix::spawn(async move {
            eventually(async || bottleneck(&nest).is_some()).await;
            let other = stall(&nest, with);
            let (direct, routed) =
                tokio::join!(other.sell(), nest.router().send(Call::new(&other, Sell {})));
            let is_refused = [direct, routed.unwrap()].contains(&Err(CallError::Busy));
            diary.note(format!("haggled {}", !is_refused));
        });
    }
}

fn stall(nest: &Flock, id: u64) -> BirdRef<Stall> {
    nest.by_id(id).unwrap()
}

async fn market(nests: usize) -> Bench {
    Bench::with(nests, |nest| nest.species::<Stall>().shed_after(TARGET)).await
}

fn bottleneck(nest: &Flock) -> Option<Bottleneck> {
    nest.health().problems.into_iter().find_map(|problem| match problem {
        Problem::Shedding { bottleneck, .. } => Some(bottleneck),
        _ => None,
    })
}

/// Makes a sale at each stall, one a millisecond. Returns the ids of those that were refused.
async fn sell_at(nest: &Flock, ids: Range<u64>) -> Vec<u64> {
    let first = ids.start;
    let sell = async |id| {
        sleep(Duration::from_millis(id - first)).await;
        let error = stall(nest, id).sell().once("sale").deadline(PATIENCE).await.err()?;
        assert_eq!(error, CallError::Busy);
        Some(id)
    };
    join_all(ids.map(sell)).await.into_iter().flatten().collect()
}

#[simulated::test]
async fn a_rush_is_refused_without_an_effect_and_health_names_the_store() {
    let bench = market(2).await;
    let nest = bench.nest(0);
    bench.store.memory.set_delay(TARGET);
    let named = eventually(async || bottleneck(nest) == Some(Bottleneck::Store));
    let (refused, ()) = tokio::join!(sell_at(nest, 0..1500), named);
    bench.store.memory.set_delay(Duration::ZERO);

    let name = format!("stall-{}", refused[0]);
    assert!(!bench.store.loaded.lock().unwrap().iter().any(|loaded| loaded.as_str() == name));
    assert!(nest.metrics().await.contains("outcome=\"busy\""));
    eventually(async || bench.problems().is_empty()).await;
    assert_eq!(stall(nest, refused[0]).sell().await, Ok(1));
}

#[simulated::test(virtual_only)]
async fn an_outage_and_slow_hatches_refuse_no_ordinary_traffic() {
    let bench = market(1).await;
    bench.store.set(Commits::Fail);
    let repair = async {
        sleep(5 * TARGET).await;
        bench.store.set(Commits::Pass);
    };
    assert_eq!(tokio::join!(sell_at(bench.nest(0), 0..700), repair).0, [0; 0]);
    sleep(10 * TARGET).await;
    assert_eq!(sell_at(bench.nest(0), SLOW.start..SLOW.start + 1200).await, [0; 0]);
}

// In virtual time, a task that a bird spawns shares its thread with the test.
#[actix::test]
async fn birds_jobs_and_bulk_callers_are_never_refused() {
    let bench = market(1).await;
    let nest = bench.nest(0);
    stall(nest, 0).send_out(1).deadline(PATIENCE).await.unwrap().unwrap();
    stall(nest, 0).haggle(2).deadline(PATIENCE).await.unwrap();
    bench.store.set(Commits::Wait);
    let mut rush = Vec::new();
    eventually(async || {
        let first = 10 + rush.len() as u64;
        rush.extend(
            (first..first + 50).map(|id| stall(nest, id).sell().deadline(PATIENCE).at_once()),
        );
        bottleneck(nest).is_some()
    })
    .await;
    let bulk = stall(nest, 3).sell().wait_when_full().deadline(PATIENCE).at_once();
    let was_woken =
        |name| bench.store.loaded.lock().unwrap().iter().any(|loaded| loaded.as_str() == name);
    eventually(async || {
        // Keeps the problem up, for which the job and the bird wait.
        rush.push(stall(nest, 4).sell().at_once());
        was_woken("stall-1") && was_woken("stall-2")
    })
    .await;
    bench.store.set(Commits::Pass);
    assert_eq!(bulk.await, Ok(1));
    bench.diary.has("errand Some(true)", 1).await;
    bench.diary.has("haggled true", 1).await;
}

#[actix::test]
async fn health_names_the_threads_if_the_birds_keep_them_busy() {
    let bench = market(1).await;
    let nest = bench.nest(0);
    let mut rush = Vec::new();
    eventually(async || {
        rush.extend((0..100).map(|id| stall(nest, id).block().deadline(PATIENCE).at_once()));
        sleep(TARGET / 2).await;
        bottleneck(nest) == Some(Bottleneck::Threads)
    })
    .await;
}

#[simulated::test(virtual_only)]
async fn deliveries_share_the_commits_of_callers_who_never_wait_for_them() {
    let bench = market(1).await;
    let nest = bench.nest(0);
    let before = bench.store.memory.commits();
    let mut times = Vec::new();
    for id in 0..100 {
        let begun = Instant::now();
        stall(nest, id).refer(1000 + id).await.unwrap().unwrap();
        times.push(begun.elapsed());
        sleep(Duration::from_millis(7)).await;
    }
    let commits = bench.store.memory.commits() - before;
    assert!(commits < 150, "{commits} commits");
    times.sort();
    assert!(times[50] < Duration::from_millis(10), "{times:?}");
    eventually(async || bench.store.row("stall-1099").await.is_some()).await;
}
