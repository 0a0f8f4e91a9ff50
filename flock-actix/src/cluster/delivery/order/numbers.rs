//! Numbers the messages that this nest sends, so that those which have waited for a bird can be sorted, whichever ways
//! they have taken.
//!
//! The numbers keep up with the nest's hybrid logical clock. Before a bird moves, that clock is set past them, so its next
//! nest goes on with greater numbers.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flock_proto::Hlc;

/// Each bird uses one of several counters, so that threads rarely contend for one.
#[derive(Default)]
pub(crate) struct MessageNumbers([Counter; 16]);

#[derive(Default)]
#[repr(align(64))]
struct Counter(AtomicU64);

impl MessageNumbers {
    /// The number of a new message to the bird with this hash.
    #[inline]
    pub(crate) fn next(&self, bird: u64) -> u64 {
        self.0
            .get(bird as usize % self.0.len())
            .map_or(0, |counter| counter.0.fetch_add(1, Relaxed))
    }

    /// A time that is after all numbers so far.
    pub(super) fn end(&self) -> Hlc {
        Hlc(self.0.iter().map(|counter| counter.0.load(Relaxed)).max().unwrap_or(0))
    }

    pub(crate) fn keep_up_with(&self, clock: Hlc) {
        for counter in &self.0 {
            counter.0.fetch_max(clock.0, Relaxed);
        }
    }
}
