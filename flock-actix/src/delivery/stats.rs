//! What the data plane counts for metrics.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use flock_proto::{CallId, Histogram};

use crate::runtime::lock;

/// The number of shards for call counters. Threads use different shards to avoid contention.
pub(super) const SHARDS: u32 = 16;

/// Whether a call is local or remote. Used as an index into arrays of counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallRoute {
    Local,
    Remote,
}

#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) calls: [CallStats; SHARDS as usize],
    /// Messages that were rejected because an inbox or a buffer was full.
    pub(crate) overloaded: AtomicU64,
    /// How long tasks waited to be scheduled, for each kind of thread.
    pub(crate) thread_lag: Mutex<BTreeMap<&'static str, Histogram>>,
    /// For each blocked worker thread: what blocks it, and how long it has been blocked.
    pub(crate) blocked: Mutex<Vec<(String, Duration)>>,
}

/// One shard of the call counters. Aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct CallStats {
    pub(crate) answered: [AtomicU64; 2],
    pub(crate) failed: Mutex<BTreeMap<(CallRoute, &'static str), u64>>,
    pub(crate) times: Mutex<[Histogram; 2]>,
}

impl Stats {
    pub(crate) fn count_failure(&self, id: CallId, route: CallRoute, outcome: &'static str) {
        let shard = &self.calls[(id.slot % SHARDS) as usize];
        *lock(&shard.failed).entry((route, outcome)).or_default() += 1;
    }

    pub(crate) fn add_lag(&self, thread: &'static str, lag: Duration) {
        lock(&self.thread_lag).entry(thread).or_default().add(lag, 1);
    }
}
