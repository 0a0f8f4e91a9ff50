//! What the data plane counts for metrics.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use flock_proto::{CallId, Histogram, MessageId, SpeciesId};

use crate::base::collections::SortedMap;
use crate::base::runtime::activity::Activity;
use crate::base::runtime::lock;

/// The number of shards for call counters. Threads use different shards to avoid contention.
pub(super) const SHARDS: u32 = 16;

/// How many kinds of call have counters of their own. Further kinds share those of [`CallKind::OTHER`].
const KINDS: usize = 1024;

/// Whether a call is local or remote. Used as an index into arrays of counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallRoute {
    Local,
    Remote,
}

#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) calls: CallTable,
    /// How long tasks waited to be scheduled, for each kind of thread.
    pub(crate) thread_lag: Mutex<SortedMap<&'static str, Histogram>>,
    /// For each blocked worker thread: what blocks it, and how long it has been blocked.
    pub(crate) blocked: Mutex<Vec<(String, Duration)>>,
    /// The activity of each worker thread, which includes how long its handlers take.
    pub(crate) workers: OnceLock<Vec<Arc<Activity>>>,
}

/// One shard of the call counters. Aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct CallStats {
    pub(crate) answered: [AtomicU64; 2],
    pub(crate) failed: Mutex<SortedMap<(CallRoute, &'static str), u64>>,
    pub(crate) times: Mutex<[Histogram; 2]>,
}

/// A message to a species, by their wire names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallKind {
    pub(crate) species: &'static str,
    pub(crate) message: &'static str,
    hash: u64,
}

impl CallKind {
    pub(crate) const OTHER: Self = Self::new("(other)", "(other)");

    pub(crate) const fn new(species: &'static str, message: &'static str) -> Self {
        let hash = SpeciesId::of(species).0.rotate_left(1) ^ MessageId::of(message).0;
        Self { species, message, hash }
    }
}

/// The counters of each kind of call. Every call looks its counters up, so the table takes no lock:
/// it is open-addressed, and a slot never changes once it is filled.
#[derive(Debug)]
pub(crate) struct CallTable {
    slots: Box<[OnceLock<Box<KindStats>>; KINDS]>,
    other: OnceLock<Box<KindStats>>,
}

#[derive(Debug)]
pub(crate) struct KindStats {
    pub(crate) kind: CallKind,
    pub(crate) shards: [CallStats; SHARDS as usize],
}

impl Default for CallTable {
    fn default() -> Self {
        Self { slots: Box::new([const { OnceLock::new() }; KINDS]), other: OnceLock::new() }
    }
}

impl CallTable {
    #[inline]
    pub(crate) fn of(&self, kind: &CallKind, id: CallId) -> &CallStats {
        let stats = match self.slots[kind.hash as usize % KINDS].get() {
            Some(stats) if stats.kind.hash == kind.hash => stats,
            _ => self.probe(kind),
        };
        &stats.shards[(id.slot % SHARDS) as usize]
    }

    #[cold]
    fn probe(&self, kind: &CallKind) -> &KindStats {
        let new = |kind| move || Box::new(KindStats { kind, shards: Default::default() });
        let (before, after) = self.slots.split_at(kind.hash as usize % KINDS);
        let mut slots = after.iter().chain(before).map(|slot| slot.get_or_init(new(*kind)));
        let own = slots.find(|stats| stats.kind.hash == kind.hash);
        own.unwrap_or_else(|| self.other.get_or_init(new(CallKind::OTHER)))
    }

    #[cfg(any(test, feature = "metrics"))]
    pub(crate) fn all(&self) -> impl Iterator<Item = &KindStats> {
        self.slots.iter().chain([&self.other]).filter_map(|slot| slot.get().map(|stats| &**stats))
    }
}

impl Stats {
    pub(crate) fn add_lag(&self, thread: &'static str, lag: Duration) {
        lock(&self.thread_lag).entry(thread).or_default().add(lag, 1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use crate::cluster::delivery::stats::*;

    #[test]
    fn each_kind_has_its_own_counters_until_the_table_is_full() {
        let table = CallTable::default();
        let kinds = (0..KINDS + 5).map(|n| CallKind::new("owl", n.to_string().leak()));
        for kind in kinds.cycle().take(2 * (KINDS + 5)) {
            table.of(&kind, CallId::default()).answered[0].fetch_add(1, Relaxed);
        }
        let counts = table
            .all()
            .map(|stats| (stats.kind.species, stats.shards[0].answered[0].load(Relaxed)));
        let expected = [vec![("owl", 2); KINDS], vec![("(other)", 10)]].concat();
        assert_eq!(counts.collect::<Vec<_>>(), expected);
    }
}
