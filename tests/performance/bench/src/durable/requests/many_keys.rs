//! Keyed calls to a bird that has many keys, beside calls to birds that have few.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flock_actix::{BirdRef, Flock, Hatch, Stored, species};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::scenes::{CALLERS, Scene};
use super::transactions::Plan;
use crate::figures::{Figures, median};

const MANY: u64 = 10_000;

/// Each call adds a key, so a bird with few keys is replaced after this many calls.
const BATCH: u64 = 64;

#[derive(Hatch)]
struct Counter(Stored<u64>);

#[species("counter", id = u64)]
impl Counter {
    pub(crate) fn add(&mut self, amount: u64) -> u64 {
        *self.0.write() += amount;
        *self.0.read()
    }
}

struct Counters {
    nests: Vec<Flock>,
    last_id: Cell<u64>,
}

/// A counter as each nest refers to it. So it doesn't matter which of them runs it.
struct Routes(Vec<BirdRef<Counter>>);

/// Calls a second.
struct Rates {
    many: f64,
    few: f64,
}

pub(super) async fn measure(plan: Plan, url: &str, figures: &mut Figures) -> Result<()> {
    let mut nests = Vec::new();
    for _ in 0..plan.nests {
        let nest = Flock::builder("keys").kill_on_drop().store(url).bind("127.0.0.1:0");
        nests.push(nest.species::<Counter>().join().await?);
    }
    let counters = Counters { nests, last_id: Cell::new(0) };
    for (title, callers, reference) in [("one caller", 1, 0.99), ("16 callers", 16, 1.0)] {
        let mut rounds = Vec::new();
        for _ in 0..plan.rounds {
            rounds.push(counters.round(callers, plan.span).await?);
        }
        figures
            .show(&format!("{title}, many keys, per second"), median(&rounds, |rates| rates.many));
        figures.show(&format!("{title}, few keys, per second"), median(&rounds, |rates| rates.few));
        figures.rate_ratio(
            &format!("{title}, many ÷ few"),
            median(&rounds, |rates| rates.many / rates.few),
            reference,
        );
    }
    try_join_all(counters.nests.iter().map(Flock::leave)).await?;
    Ok(())
}

impl Counters {
    async fn round(&self, callers: usize, span: Duration) -> Result<Rates> {
        let full = self.create().await?;
        full.time(MANY, CALLERS).await?;
        let mut with_many = Duration::ZERO;
        let mut with_few = Duration::ZERO;
        let mut calls = 0;
        while calls == 0 || with_many < span {
            with_many += full.time(BATCH, callers).await?;
            with_few += self.create().await?.time(BATCH, callers).await?;
            calls += BATCH;
        }
        let counted = full.0[0].add(0).await?;
        ensure!(counted == 1 + MANY + calls, "the bird has counted {counted} calls");
        let rate = |time: Duration| calls as f64 / time.as_secs_f64();
        Ok(Rates { many: rate(with_many), few: rate(with_few) })
    }

    /// The bird is awake, and has a row and one key.
    async fn create(&self) -> Result<Routes> {
        self.last_id.update(|id| id + 1);
        let routes = self.nests.iter().map(|nest| nest.by_id::<Counter>(self.last_id.get()));
        let routes = Routes(routes.collect::<Result<_, _>>()?);
        for route in &routes.0 {
            route.add(1).once("first").await?;
        }
        Ok(routes)
    }
}

impl Routes {
    /// How long this many calls with new keys take.
    async fn time(&self, calls: u64, callers: usize) -> Result<Duration> {
        let begun = Instant::now();
        let call = async |route: &BirdRef<Counter>| {
            route.add(1).once(Scene::Transfer.draw().key).await.map(drop)
        };
        let routes = stream::iter(self.0.iter().cycle().take(calls as usize));
        routes.map(call).buffer_unordered(callers).try_collect::<()>().await?;
        Ok(begun.elapsed())
    }
}
