//! The timestamps that data frames carry, so that a call can be ordered against a stop.

use std::sync::atomic::{AtomicU64, Ordering};

use flock_proto::Hlc;

use crate::cluster::delivery::call_info::NEVER_STARTS;

#[derive(Default)]
pub(crate) struct Timestamps {
    hlc: AtomicU64,
    /// The highest timestamp seen in incoming data frames since the last report to the nest's core.
    highest_received: AtomicU64,
}

impl Timestamps {
    #[inline]
    pub(super) fn own(&self) -> Hlc {
        Hlc(self.hlc.load(Ordering::Relaxed))
    }

    /// Records the timestamp of a received frame. The greatest timestamp is reported to the nest's
    /// core periodically.
    pub(super) fn observe(&self, stamp: Hlc) {
        // Check before writing: few frames carry a newer timestamp, and writing every time would
        // cause contention between threads.
        if stamp.0 > self.highest_received.load(Ordering::Relaxed) {
            self.highest_received.fetch_max(stamp.0, Ordering::Relaxed);
        }
    }

    /// Sets the timestamp that frames of the data plane carry.
    pub(crate) fn set(&self, hlc: Hlc) {
        self.hlc.store(hlc.0.max(NEVER_STARTS.0 + 1), Ordering::Relaxed);
    }

    /// The greatest timestamp that was received since the last call, if it is ahead of this nest's.
    pub(super) fn take_newer(&self) -> Option<Hlc> {
        Some(Hlc(self.highest_received.swap(0, Ordering::Relaxed)))
            .filter(|highest| *highest > self.own())
    }
}
