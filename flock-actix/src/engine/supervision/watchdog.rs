//! The watchdog logs a warning if code blocks a worker thread. The warning names the bird and the
//! message. The nest's health reports the thread, too, and the nest isn't alive if the thread stays blocked.
//!
//! The watchdog runs on the control thread. Twice a second it checks each worker, and sends a ping
//! to it. A worker counts as blocked if it doesn't answer the ping and hasn't started anything else
//! since the last check. [`runtime::activity`](crate::base::runtime::activity) records what a worker is
//! doing.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use actix_rt::ArbiterHandle;
use flock_proto::{MessageId, SpeciesId};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::base::runtime::activity::{Activity, Snapshot};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::overload::threads::ThreadGauge;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The first warning is logged after a thread has been blocked for this long. Further warnings are
/// logged each time the blocked time has doubled.
const FIRST_WARNING: Duration = Duration::from_secs(1);

/// One check adds at most this much to a worker's measured blocking time. If the whole process is
/// suspended, a long time passes between two checks. This cap is below [`FIRST_WARNING`], so such a
/// gap causes no false warning, and doesn't make the nest seem stuck.
const MAX_PER_CHECK: Duration = Duration::from_millis(750);

pub(crate) struct Watchdog(Vec<Watched>);

impl Watchdog {
    /// Must be called before anything else runs on these threads, so that all of their activity is
    /// recorded.
    pub(crate) fn new(workers: Vec<ArbiterHandle>) -> Self {
        Self(workers.into_iter().map(Watched::new).collect())
    }

    pub(crate) fn gauges(&self) -> Vec<ThreadGauge> {
        self.0
            .iter()
            .map(|worker| ThreadGauge::new(worker.thread.clone(), worker.activity.clone()))
            .collect()
    }

    pub(crate) fn activities(&self) -> Vec<Arc<Activity>> {
        self.0.iter().map(|worker| worker.activity.clone()).collect()
    }

    /// Checks the workers until the nest is shut down.
    pub(crate) async fn watch(self, plane: Weak<DataPlane>) {
        let Self(mut workers) = self;
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = Instant::now();
        loop {
            let now = checks.tick().await;
            let Some(plane) = plane.upgrade().filter(|plane| !plane.is_closed()) else {
                return;
            };
            let passed = now.duration_since(last).min(MAX_PER_CHECK);
            last = now;
            plane.stats.add_lag("control", now.elapsed());
            for worker in &mut workers {
                if let Some(by) = worker.check(passed, &plane) {
                    worker.blocked_by = describe(&plane, by);
                    warn(&plane, &worker.blocked_by, worker.blocked);
                }
            }
            let blocked = workers.iter().filter(|worker| worker.blocked >= FIRST_WARNING);
            *lock(&plane.stats.blocked) =
                blocked.map(|worker| (worker.blocked_by.clone(), worker.blocked)).collect();
        }
    }
}

struct Watched {
    thread: ArbiterHandle,
    activity: Arc<Activity>,
    pings: u64,
    last_activity: Snapshot,
    /// A lower bound on how long the thread has been blocked.
    blocked: Duration,
    warn_at: Duration,
    /// What blocked the thread at the time of the last warning.
    blocked_by: String,
}

impl Watched {
    fn new(thread: ArbiterHandle) -> Self {
        let activity = Arc::<Activity>::default();
        let recorded = activity.clone();
        let last_activity = activity.snapshot();
        thread.spawn_fn(move || recorded.record());
        let blocked = Duration::ZERO;
        let warn_at = FIRST_WARNING;
        Self {
            thread,
            activity,
            pings: 0,
            last_activity,
            blocked,
            warn_at,
            blocked_by: String::new(),
        }
    }

    /// Checks the thread. `passed` is the time since the previous check. If the thread is blocked
    /// and a warning is due, returns what the thread is doing.
    fn check(&mut self, passed: Duration, plane: &Arc<DataPlane>) -> Option<Snapshot> {
        let now = self.activity.snapshot();
        let answers = self.activity.answered.load(Ordering::Relaxed) == self.pings;
        if answers || now != self.last_activity {
            self.last_activity = now;
            self.blocked = Duration::ZERO;
            self.warn_at = FIRST_WARNING;
            if answers {
                self.ping(Arc::downgrade(plane));
            }
            return None;
        }
        self.blocked += passed;
        if self.blocked < self.warn_at {
            return None;
        }
        self.warn_at = self.blocked * 2;
        Some(now)
    }

    fn ping(&mut self, plane: Weak<DataPlane>) {
        self.pings += 1;
        let ping = self.pings;
        let activity = self.activity.clone();
        let sent = Instant::now();
        self.thread.spawn_fn(move || {
            activity.answered.store(ping, Ordering::Relaxed);
            if let Some(plane) = plane.upgrade() {
                plane.stats.add_lag("worker", sent.elapsed());
            }
        });
    }
}

fn warn(plane: &DataPlane, by: &str, span: Duration) {
    tracing::warn!(
        nest = plane.name.as_str(),
        "{} has blocked its thread for {:.1} s, and other birds of that thread have to wait: move \
         blocking code to `tokio::task::spawn_blocking`",
        by,
        span.as_secs_f64()
    );
}

fn describe(plane: &DataPlane, by: Snapshot) -> String {
    let Some(bird) = plane.table.name_of(by.bird) else {
        return "an actor, a service or a task that is no bird".to_owned();
    };
    let species = plane.species(SpeciesId(by.species));
    let name = species.map_or("(unknown)", |species| species.name);
    match species.and_then(|species| (species.message)(MessageId(by.message))) {
        Some(message) => format!("bird {bird} of species {name}, which handles {message},"),
        None => format!("bird {bird} of species {name}, in code that handles no call,"),
    }
}
