//! Counts the messages that the birds of one species take on this nest.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flock_proto::MessageId;

use crate::base::runtime::threads::thread_number;

/// Threads use separate counters, to avoid contention for a cache line.
const SHARDS: usize = 8;
const PER_LINE: usize = 8;

#[derive(Debug)]
pub(crate) struct Handled {
    /// The wire names of the species' messages.
    #[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only metrics read it"))]
    names: Vec<&'static str>,
    ids: Box<[MessageId]>,
    stride: usize,
    counts: Box<[AtomicU64]>,
}

impl Handled {
    pub(crate) fn new(names: Vec<&'static str>) -> Self {
        let stride = names.len() + PER_LINE;
        let ids = names.iter().map(|name| MessageId::of(name)).collect();
        Self {
            names,
            ids,
            stride,
            counts: (0..SHARDS * stride).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    #[inline]
    pub(crate) fn count(&self, message: MessageId) {
        let Some(position) = self.ids.iter().position(|id| *id == message) else { return };
        let at = thread_number() as usize % SHARDS * self.stride + position;
        self.counts.get(at).inspect(|count| _ = count.fetch_add(1, Relaxed));
    }

    /// The messages that were taken at least once, and how often.
    #[cfg(feature = "metrics")]
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let sum = |at| {
            self.counts.iter().skip(at).step_by(self.stride).map(|count| count.load(Relaxed)).sum()
        };
        let counts = self.names.iter().enumerate().map(move |(at, name)| (*name, sum(at)));
        counts.filter(|(_, count)| *count > 0)
    }
}
