//! Notices that this process was frozen for so long that other nests may have taken over its birds.
//!
//! The nest's core learns that from its peers, but only a moment after the process resumes. A bird's thread may run
//! first, and answer from outdated state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::Time;

/// Just below the time for which other nests suspect a silent nest before they declare it dead.
const FREEZE: Duration = Duration::from_millis(4500);

#[derive(Debug, Default)]
pub(crate) struct FreezeDetector {
    /// The upper 48 bits are the time of the last tick in milliseconds, and the lower 16 count the freezes before
    /// it. One atomic holds both, so that no reader counts a freeze twice. 0 until the first tick.
    last: AtomicU64,
    /// The time of the first tick after the last freeze, in microseconds.
    resumed_at: AtomicU64,
}

/// How many freezes there have been. If two counts differ, the process was frozen in between.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FreezeCount(u16);

impl FreezeDetector {
    /// Call this every second, always from the same thread.
    pub(crate) fn tick(&self, now: Time) {
        let FreezeCount(freezes) = self.freeze_count(now);
        if self.is_overdue(now) {
            self.resumed_at.store(now.as_micros(), Ordering::Release);
        }
        self.last.store(((now.as_micros() / 1000) << 16) | u64::from(freezes), Ordering::Release);
    }

    pub(crate) fn since_freeze(&self, now: Time) -> Duration {
        if self.is_overdue(now) {
            return Duration::ZERO;
        }
        now.since(Time::from_micros(self.resumed_at.load(Ordering::Acquire)))
    }

    /// Whether there was a freeze since the last tick.
    fn is_overdue(&self, now: Time) -> bool {
        FreezeCount(self.last.load(Ordering::Acquire) as u16) != self.freeze_count(now)
    }

    /// The number of freezes until `now`. It includes a freeze that has just ended, even before the next tick.
    pub(crate) fn freeze_count(&self, now: Time) -> FreezeCount {
        let packed = self.last.load(Ordering::Acquire);
        let last = Time::from_micros((packed >> 16) * 1000);
        let is_overdue = packed != 0 && now.since(last) >= FREEZE;
        FreezeCount((packed as u16).wrapping_add(is_overdue.into()))
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::freeze_detector::*;

    fn at(seconds: u64) -> Time {
        Time::from_micros((1_800_000_000 + seconds) * 1_000_000)
    }

    #[test]
    fn a_freeze_counts_once_and_before_the_next_tick() {
        let detector = FreezeDetector::default();
        let before = detector.freeze_count(at(0));
        detector.tick(at(1));
        detector.tick(at(4));
        assert_eq!(detector.freeze_count(at(8)), before);

        let after = detector.freeze_count(at(15));
        assert_ne!(after, before);
        detector.tick(at(15));
        assert_eq!(detector.freeze_count(at(16)), after);
    }
}
