//! The nest's budget of memory. Uses only `runtime`.
//!
//! The budget counts estimates, and not the memory of the process. That includes the application's, and
//! doesn't shrink when birds sleep, because the allocator keeps what is freed.
//!
//! - `correction`: lowers the budget when the process nears its limit.
//! - `idle_birds`: chooses the birds that sleep early. `use_history`: tells hot birds from those that only a scan
//!   has woken.
//! - `idle_ends`: lets a leaving nest wait for the birds that are going to sleep.
//! - `awake_limit`: further limits for birds that stay awake.
//! - `machine`: how much memory the process may use.
//! - `messages`: a separate budget for the messages that wait.

mod awake_limit;
mod correction;
mod idle_birds;
mod idle_ends;
mod machine;
pub(crate) mod messages;
mod use_history;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::base::error::amounts::Size;
use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
pub(crate) use crate::cluster::memory::correction::Shortage;
pub(crate) use crate::cluster::memory::idle_birds::EvictionHandle;
use crate::cluster::memory::idle_birds::{Candidates, SleepRequests};
use crate::cluster::memory::idle_ends::IdleEnds;
pub(crate) use crate::cluster::memory::use_history::{NOT_WORTH_A_MOVE, UseHistory};

/// The default idle time of durable birds on demand. Waking one costs two reads, so it can be short.
pub(crate) const DURABLE_IDLE_TIME: Duration = Duration::from_secs(60);

/// The largest budget, which is also the default where the machine's memory is unknown.
pub(crate) const MAX_BUDGET: u64 = 1 << 40;

/// The pause between two searches for idle birds. It grows while they free nothing.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_secs(1);

/// Hatches wait for room at most this long, and only if a bird has ended within [`FREEING_FOR`].
const HATCHES_WAIT: Duration = Duration::from_secs(1);
const FREEING_FOR: Duration = Duration::from_millis(500);

/// If no other bird has made room for this long, hot birds are asked to sleep, too.
const SPARE_HOT_BIRDS_FOR: Duration = Duration::from_millis(250);

/// The nest reports a problem if it is over its budget, and nothing was freed for this long.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// What the budget counts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    /// The durable birds that are awake.
    Birds,
    /// The events that wait for followers or for other nests.
    Events,
    /// The snapshots that followers haven't read yet.
    Snapshots,
    /// The hashes of the keys that awake birds have seen.
    Keys,
}

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// `nominal` is the budget as it was set. `limit` is the budget in force, which `correction` may have lowered.
    nominal: AtomicUsize,
    limit: AtomicUsize,
    /// The highest use that has exceeded the limit, since `correction` last measured.
    most_in_excess: AtomicUsize,
    pub(crate) shortage: Mutex<Option<Shortage>>,
    /// Beyond this many candidates, birds stay awake only for the usual idle time.
    most_birds: AtomicUsize,
    /// Indexed by [`Usage`].
    used: [AtomicUsize; 4],
    is_exceeded: Notify,
    candidates: Arc<Candidates>,
    pub(crate) idle_ends: IdleEnds,
    /// While the budget is exceeded: since when, or when a bird last made room.
    progress: Mutex<Option<Instant>>,
    pub(crate) early_sleeps: AtomicU64,
}

/// Counts bytes against a budget until it is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    pub(crate) budget: Arc<Budget>,
    usage: Usage,
    bytes: usize,
}

/// Half of what the process may use. The rest is for the application, for queues, and for what the
/// estimates miss.
pub(crate) fn default_budget() -> usize {
    rounded(machine::available().map_or(MAX_BUDGET, |all| all / 2))
}

/// The default for a nest whose birds stay awake, and so use all of it.
pub(crate) fn default_budget_to_fill() -> usize {
    rounded(machine::to_fill())
}

fn rounded(bytes: u64) -> usize {
    usize::try_from(bytes.min(MAX_BUDGET) >> 20 << 20).unwrap_or(usize::MAX)
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        let most_birds = usize::MAX.into();
        Arc::new(Self { nominal: limit.into(), limit: limit.into(), most_birds, ..Self::default() })
    }

    pub(crate) fn nominal(&self) -> usize {
        self.nominal.load(Relaxed)
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    fn set_nominal(&self, bytes: usize) {
        self.nominal.store(bytes, Relaxed);
    }

    fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
        if self.used() > bytes {
            self.is_exceeded.notify_one();
        }
    }

    pub(crate) fn used_by(&self, usage: Usage) -> usize {
        self.used[usage as usize].load(Relaxed)
    }

    fn used(&self) -> usize {
        self.used.iter().map(|bytes| bytes.load(Relaxed)).sum()
    }

    /// Registers the bird of this task as a candidate for eviction, so that it may be asked to sleep early.
    pub(crate) fn register(
        &self,
        task: &std::task::Waker,
        uses: Option<Arc<UseHistory>>,
    ) -> EvictionHandle {
        self.candidates.register(task, uses)
    }

    /// Resolves when another bird may hatch. Birds could otherwise wake faster than others can save.
    pub(crate) async fn room(&self) {
        let must_wait = || {
            self.used().saturating_sub(self.limit()) > self.limit() / 8
                && lock(&self.progress).is_none_or(|at| at.elapsed() < FREEING_FOR)
        };
        let mut waited = Duration::ZERO;
        while waited < HATCHES_WAIT && must_wait() {
            sleep(FIRST_PAUSE).await;
            waited += FIRST_PAUSE;
        }
    }

    /// The bytes in use, if they exceed the budget and no bird can sleep.
    pub(crate) fn lasting_excess(&self) -> Option<usize> {
        let is_stuck = lock(&self.progress).is_some_and(|at| at.elapsed() >= STUCK_AFTER);
        Some(self.used()).filter(|used| is_stuck && *used > self.limit())
    }

    /// Asks idle birds to sleep whenever the budget is exceeded, for ever.
    pub(crate) async fn enforce(self: Arc<Self>, clock: Clock) {
        let mut requests = SleepRequests::default();
        loop {
            self.is_exceeded.notified().await;
            let (mut progress, mut is_reported) = (Instant::now(), false);
            while let Some(excess @ 1..) = self.used().checked_sub(self.limit()) {
                if requests.review() {
                    progress = Instant::now();
                }
                *lock(&self.progress) = Some(progress);
                let spares_at = (progress.elapsed() < SPARE_HOT_BIRDS_FOR).then(|| clock.now());
                // A little more than needed, so that not each hatch causes a search.
                requests.ask(&self.candidates, excess + self.limit() / 64, spares_at);
                if let Some(used) = self.lasting_excess().filter(|_| !is_reported) {
                    is_reported = true;
                    tracing::warn!("{}", describe_excess(used, self.limit()));
                }
                sleep((progress.elapsed() / 4).clamp(FIRST_PAUSE, LAST_PAUSE)).await;
            }
            *lock(&self.progress) = None;
        }
    }
}

pub(crate) fn describe_excess(used: usize, budget: usize) -> String {
    format!(
        "this nest holds about {}, more than its budget of {}, and no bird can sleep. \
         Raise `Builder::memory_bytes`, add nests, or give durable species an idle time",
        Size(used),
        Size(budget)
    )
}

impl Charge {
    pub(crate) fn new(budget: &Arc<Budget>, usage: Usage, bytes: usize) -> Self {
        let mut charge = Self { budget: budget.clone(), usage, bytes: 0 };
        charge.set(bytes);
        charge
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        let (before, budget) = (std::mem::replace(&mut self.bytes, bytes), &*self.budget);
        let used = &budget.used[self.usage as usize];
        if bytes < before {
            used.fetch_sub(before - bytes, Relaxed);
        } else if bytes > before {
            used.fetch_add(bytes - before, Relaxed);
            if budget.used() > budget.limit() {
                budget.most_in_excess.fetch_max(budget.used(), Relaxed);
                budget.is_exceeded.notify_one();
            }
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
