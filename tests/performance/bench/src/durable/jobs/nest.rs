//! A nest in a child process, with birds that have jobs. Their callers run on a thread that isn't the nest's.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::calls::meter::median;
use crate::durable::child::{Child, PATIENCE, p99_ms};
use crate::durable::database::Database;

const ROLE: &str = "jobs-under-test";

static NEXT_ID: AtomicU64 = AtomicU64::new(0);
static CALLERS: LazyLock<Mutex<HashMap<u64, oneshot::Sender<()>>>> = LazyLock::new(Mutex::default);
static IS_PROVIDER_UP: AtomicBool = AtomicBool::new(false);
static PAID: AtomicU64 = AtomicU64::new(0);

/// Orders per second, and the median time of one in milliseconds.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Speed(pub(super) f64, pub(super) f64);

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Gives the [`Speed`] of so many orders at a time.
    Buy(usize, Duration),
    /// So many, one after the other.
    BuyExactly(u64),
    /// Starts so many jobs, whose provider is down.
    Queue(u64),
    /// Gives the p99 of a write to a bird without jobs, in milliseconds.
    TimeOtherCalls(Duration),
    /// Lets the provider work, and waits until so many jobs have succeeded.
    Recover(u64),
    Leave,
}

/// A step that does nothing, as with DBOS.
#[derive(Serialize, Deserialize)]
struct Step(u32);

impl Job for Step {
    type Output = u32;

    const POLICY: JobPolicy = JobPolicy::new().at_once(super::AT_ONCE);

    async fn run(self, _: Attempt) -> Result<u32, AttemptError> {
        Ok(self.0 + 1)
    }
}

#[derive(Hatch)]
struct Purchase {
    steps: Stored<u32>,
    #[hatch(id)]
    id: u64,
}

#[species("purchase", id = u64)]
impl Purchase {
    pub(crate) fn place(&mut self) -> Result<(), MethodError> {
        self.steps.run("reserve", Step(0))?;
        Ok(())
    }

    fn stepped(&mut self, done: Done<Step>) -> Result<(), MethodError> {
        let steps = done.result.map_err(|failure| failure.to_string())?;
        *self.steps.write() = steps;
        if let Some(name) = ["charge", "mail"].get(steps as usize - 1) {
            return Ok(self.steps.run(name, Step(steps)).map(drop)?);
        }
        // As with DBOS, the caller goes on only when the last result is stored.
        let (committed, id) = (self.steps.committed(), self.id);
        actix::spawn(async move {
            let caller = CALLERS.lock().ok().and_then(|mut callers| callers.remove(&id));
            committed.await.ok().and_then(|()| caller?.send(()).ok())
        });
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Charge {
    cents: u64,
}

impl Job for Charge {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        IS_PROVIDER_UP
            .load(Relaxed)
            .then_some(())
            .ok_or(AttemptError::passing("connection refused"))
    }
}

#[derive(Hatch)]
struct Invoice(Stored<u64>);

#[species("invoice", id = u64)]
impl Invoice {
    pub(crate) fn pay(&mut self) -> Result<(), MethodError> {
        Ok(self.0.run("charge", Charge { cents: 4200 }).map(drop)?)
    }

    fn charged(&mut self, done: Done<Charge>) {
        *self.0.write() += done.job.cents;
        PAID.fetch_add(done.result.is_ok().into(), Relaxed);
    }

    pub(crate) fn touch(&mut self) {
        *self.0.write() += 1;
    }
}

pub(super) type Nest = Child<Order>;

impl Nest {
    pub(super) fn start(database: &Database) -> Result<Self> {
        Self::in_role(ROLE, database)
    }
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    (word == ROLE)
        .then(|| Nest::serve(|nest| nest.species::<Purchase>().species::<Invoice>(), execute))
}

async fn execute(flock: &Flock, order: Order) -> Result<serde_json::Value> {
    let begun = Instant::now();
    match order {
        Order::Buy(at_once, span) => {
            let goes_on = move |done| done == 0 || begun.elapsed() < span;
            let callers: Vec<_> =
                (0..at_once).map(|_| actix::spawn(buy(flock.clone(), goes_on))).collect();
            let mut times = Vec::new();
            for caller in callers {
                times.extend(caller.await??);
            }
            let per_second = times.len() as f64 / begun.elapsed().as_secs_f64();
            return Ok(json!(Speed(per_second, median(times.into_iter()))));
        }
        Order::BuyExactly(count) => _ = buy(flock.clone(), |done| done < count).await?,
        Order::Queue(count) => {
            for id in 0..count {
                flock.by_id::<Invoice>(id)?.pay().await??;
            }
        }
        Order::TimeOtherCalls(span) => {
            let other = flock.by_id::<Invoice>(u64::MAX)?;
            let touch = async || Ok(other.touch().await?);
            return Ok(json!(p99_ms(|| begun.elapsed() < span, touch).await?));
        }
        Order::Recover(jobs) => {
            IS_PROVIDER_UP.store(true, Relaxed);
            while PAID.load(Relaxed) < jobs {
                ensure!(begun.elapsed() < PATIENCE, "only {PAID:?} jobs have succeeded");
                sleep(Duration::from_millis(50)).await;
            }
        }
        Order::Leave => _ = flock.leave().await?,
    }
    Ok(json!(()))
}

/// Makes one order after the other, each with a new bird. Returns their times in milliseconds.
async fn buy(flock: Flock, goes_on: impl Fn(u64) -> bool) -> Result<Vec<f64>> {
    let mut times = Vec::new();
    while goes_on(times.len() as u64) {
        let (id, sent, (caller, finished)) =
            (NEXT_ID.fetch_add(1, Relaxed), Instant::now(), oneshot::channel());
        CALLERS.lock().ok().context("a bird has panicked")?.insert(id, caller);
        flock.by_id::<Purchase>(id)?.place().await??;
        finished.await?;
        times.push(sent.elapsed().as_secs_f64() * 1e3);
    }
    Ok(times)
}
