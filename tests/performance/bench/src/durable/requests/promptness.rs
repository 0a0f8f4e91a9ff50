//! How soon the reminders of sleeping birds fire, and the jobs of a killed nest run again, while 64 callers
//! make transfers. The nests are child processes.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::prelude::Reminder;
use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{CALLERS, Scene, birds};
use crate::durable::child::Child;
use crate::durable::database::Database;
use crate::figures::{Figures, median};

const ROLE: &str = "requests-under-test";
const PROBES: u64 = 40;

/// The time for two nests to agree, and for their birds to move.
const SETTLE: Duration = Duration::from_secs(3);

static ENDED: AtomicU64 = AtomicU64::new(0);
static LATEST_MS: AtomicU64 = AtomicU64::new(0);
static JOBS_HANG: AtomicBool = AtomicBool::new(false);

#[derive(Serialize, Deserialize)]
enum Order {
    CreateBirds,
    /// Gives the longest delay of a reminder, in milliseconds.
    Remind,
    LetJobsHang,
    StartJobs,
    /// Gives the milliseconds until all jobs have run on this nest.
    AwaitJobs,
}

#[derive(Serialize, Deserialize)]
struct Errand;

impl Job for Errand {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        if JOBS_HANG.load(Relaxed) {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

/// Stores when its reminder is due.
#[derive(Hatch)]
struct Probe(Stored<Option<SystemTime>>);

#[species("probe", id = u64)]
impl Probe {
    pub(crate) fn arm(&mut self, delay: Duration) -> Result<(), MethodError> {
        *self.0.write() = Some(SystemTime::now() + delay);
        Ok(self.0.remind("due", delay)?)
    }

    fn fire(&mut self, _: Reminder) {
        let late = self.0.read().and_then(|due| due.elapsed().ok()).unwrap_or_default();
        LATEST_MS.fetch_max(late.as_millis() as u64, Relaxed);
        ENDED.fetch_add(1, Relaxed);
    }

    pub(crate) fn send_on_errand(&mut self) -> Result<(), MethodError> {
        Ok(self.0.run("errand", Errand).map(drop)?)
    }

    fn returned(&mut self, _: Done<Errand>) {
        ENDED.fetch_add(1, Relaxed);
    }
}

pub(super) fn measure(database: &Database, rounds: usize, figures: &mut Figures) -> Result<()> {
    let mut nest = Child::in_role(ROLE, database)?;
    nest.ask::<()>(&Order::CreateBirds)?;
    let late: Vec<f64> = (0..rounds).map(|_| nest.ask(&Order::Remind)).collect::<Result<_>>()?;
    figures.at_most(
        "ms by which the latest reminder is late",
        median(&late, |delay| *delay),
        1000.0,
    );
    let round = |_| {
        let mut victim = Child::in_role(ROLE, database)?;
        victim.ask::<()>(&Order::LetJobsHang)?;
        std::thread::sleep(SETTLE);
        nest.ask::<()>(&Order::StartJobs)?;
        drop(victim);
        nest.ask(&Order::AwaitJobs)
    };
    let times: Vec<f64> = (0..rounds).map(round).collect::<Result<_>>()?;
    figures.show("ms from a kill until its jobs have run", median(&times, |time| *time));
    Ok(())
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    let describe = |nest: Builder| {
        birds::add_to(nest, birds::AWAKE)
            .species::<Probe>()
            .idle_after::<Probe>(Duration::from_millis(100))
    };
    (word == ROLE).then(|| Child::serve(describe, execute))
}

async fn execute(flock: &Flock, order: Order) -> Result<Value> {
    let begun = Instant::now();
    let is_open = || ENDED.load(Relaxed) < PROBES;
    Ok(match order {
        Order::CreateBirds => json!(birds::create(flock).await?),
        Order::Remind => {
            ENDED.store(0, Relaxed);
            for id in 0..PROBES {
                flock.by_id::<Probe>(id)?.arm(Duration::from_millis(1000 + 37 * id)).await??;
            }
            transfer_while(flock, is_open).await;
            json!(LATEST_MS.swap(0, Relaxed))
        }
        Order::LetJobsHang => {
            JOBS_HANG.store(true, Relaxed);
            Value::Null
        }
        Order::StartJobs => {
            ENDED.store(0, Relaxed);
            transfer_while(flock, || begun.elapsed() < SETTLE).await;
            for id in 0..PROBES {
                flock.by_id::<Probe>(id)?.send_on_errand().await??;
            }
            Value::Null
        }
        Order::AwaitJobs => {
            let last_seen_open = Cell::new(Duration::ZERO);
            transfer_while(flock, || {
                is_open().then(|| last_seen_open.set(begun.elapsed())).is_some()
            })
            .await;
            json!(last_seen_open.get().as_millis() as u64)
        }
    })
}

async fn transfer_while(flock: &Flock, goes_on: impl Fn() -> bool) {
    let caller = async |_| {
        while goes_on() {
            // A kill may fail a call. This is only the load.
            let _ = birds::make(flock, Scene::Transfer, Scene::Transfer.draw()).await;
        }
    };
    join_all((0..CALLERS).map(caller)).await;
}
