//! The requests with Flock. Each counts once its job's result or its second account has changed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::prelude::Reminder;
use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{CALLERS, IDS, Request, Scene};

/// The time for the outboxes to be emptied, so that the other side's round doesn't pay for that.
const SETTLE: Duration = Duration::from_millis(500);

/// An idle time that no run reaches.
pub(super) const AWAKE: Duration = Duration::from_hours(1);

pub(super) const BRIEF_LIFE: Duration = Duration::from_mins(1);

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

    pub(crate) fn check_out_briefly(&mut self, cents: i64) -> Result<(), MethodError> {
        self.0.remind("end", BRIEF_LIFE)?;
        self.check_out(cents)
    }

    fn end(&mut self, _: Reminder) {
        self.0.delete();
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

pub(super) fn add_to(nest: Builder, idle_after: Duration) -> Builder {
    let nest = nest.species::<Order>().species::<Account>().view::<ByStep>();
    nest.idle_after::<Order>(idle_after).idle_after::<Account>(idle_after)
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

pub(super) async fn create_accounts(flock: &Flock, count: u64) -> Result<()> {
    flock.view::<ByStep>().filled().await?;
    let create =
        async |id| anyhow::Ok(flock.by_id::<Account>(id)?.create().wait_when_full().await?);
    for first in (0..count).step_by(500) {
        try_join_all((first..count.min(first + 500)).map(create)).await?;
    }
    Ok(())
}

/// How many jobs and messages have ended in this process.
pub(super) fn finished() -> u64 {
    FINISHED.load(Relaxed)
}

/// The call's error stays apart, because anyhow may take a backtrace, which costs more than a refusal.
pub(super) async fn make(
    flock: &Flock,
    scene: Scene,
    request: Request,
) -> Result<Result<(), CallError>> {
    let Request { key, from, to } = request;
    let call = match scene {
        Scene::BriefOrder => flock.by_id::<Order>(from)?.check_out_briefly(5).once(key),
        Scene::Checkout | Scene::NewOrder => flock.by_id::<Order>(from)?.check_out(5).once(key),
        Scene::Transfer | Scene::HotTransfer => flock.by_id::<Account>(from)?.pay(to).once(key),
    };
    match call.await {
        Ok(answer) => Ok(Ok(answer?)),
        Err(error) => Ok(Err(error)),
    }
}

pub(super) async fn per_second(flock: &Flock, scene: Scene, span: Duration) -> Result<f64> {
    let begun = Instant::now();
    let before = FINISHED.load(Relaxed);
    let count = scene
        .repeat(CALLERS, span, async |_, request| Ok(make(flock, scene, request).await??))
        .await?;
    while FINISHED.load(Relaxed) - before < count {
        sleep(Duration::from_millis(2)).await;
    }
    let rate = count as f64 / begun.elapsed().as_secs_f64();
    sleep(SETTLE).await;
    Ok(rate)
}
