//! The requests with Flock. Each counts once its job's result or its second account has changed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{CALLERS, IDS, Request, Scene};

/// The time for the outboxes to be emptied, so that the other side's round doesn't pay for that.
const SETTLE: Duration = Duration::from_millis(500);

static FINISHED: AtomicU64 = AtomicU64::new(0);

#[derive(Default, Serialize, Deserialize)]
struct OrderState {
    step: i64,
    cents: i64,
    note: String,
}

#[derive(Serialize, Deserialize)]
struct Charge {
    cents: i64,
}

impl Job for Charge {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct Order(Stored<OrderState>);

#[species("order", id = u64)]
impl Order {
    pub(crate) fn create(&mut self) {
        self.0.write().note = "x".repeat(100);
    }

    pub(crate) fn check_out(&mut self, cents: i64) -> Result<(), MethodError> {
        self.0.write().step += 1;
        self.0.write().cents += cents;
        Ok(self.0.run("charge", Charge { cents }).map(drop)?)
    }

    fn charged(&mut self, _: Done<Charge>) {
        self.0.write().step += 1;
        FINISHED.fetch_add(1, Relaxed);
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct ByStep {
    #[key]
    step: i64,
    #[key]
    id: u64,
    cents: i64,
}

#[view("by_step", of = Order)]
fn by_step(id: u64, order: &OrderState) -> ByStep {
    ByStep { step: order.step, id, cents: order.cents }
}

#[derive(Hatch)]
struct Account {
    cents: Stored<i64>,
    flock: Flock,
}

#[species("account", id = u64)]
impl Account {
    pub(crate) fn create(&mut self) {
        *self.cents.write() = 0;
    }

    pub(crate) fn pay(&mut self, to: u64) -> Result<(), MethodError> {
        *self.cents.write() -= 1;
        Ok(self.cents.deliver(&self.flock.by_id::<Self>(to)?, Deposit {})?)
    }

    #[message(type = Deposit)]
    fn deposit(&mut self) {
        *self.cents.write() += 1;
        FINISHED.fetch_add(1, Relaxed);
    }
}

pub(super) fn add_to(nest: Builder) -> Builder {
    let hour = Duration::from_secs(3600);
    let nest = nest.species::<Order>().species::<Account>().view::<ByStep>();
    nest.idle_after::<Order>(hour).idle_after::<Account>(hour)
}

pub(super) async fn create(flock: &Flock) -> Result<()> {
    flock.view::<ByStep>().filled().await?;
    let create = async |id| -> Result<()> {
        flock.by_id::<Order>(id)?.create().await?;
        Ok(flock.by_id::<Account>(id)?.create().await?)
    };
    for first in (0..IDS).step_by(250) {
        try_join_all((first..IDS.min(first + 250)).map(create)).await?;
    }
    Ok(())
}

pub(super) async fn make(flock: &Flock, scene: Scene, request: Request) -> Result<()> {
    let Request { key, from, to } = request;
    match scene {
        Scene::Checkout => flock.by_id::<Order>(from)?.check_out(5).once(key).await??,
        _ => flock.by_id::<Account>(from)?.pay(to).once(key).await??,
    }
    Ok(())
}

pub(super) async fn per_second(flock: &Flock, scene: Scene, span: Duration) -> Result<f64> {
    let begun = Instant::now();
    let before = FINISHED.load(Relaxed);
    let count = scene.repeat(CALLERS, span, async |_, it| make(flock, scene, it).await).await?;
    while FINISHED.load(Relaxed) - before < count {
        sleep(Duration::from_millis(2)).await;
    }
    let rate = count as f64 / begun.elapsed().as_secs_f64();
    sleep(SETTLE).await;
    Ok(rate)
}
