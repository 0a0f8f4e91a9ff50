//! Notices that this process was frozen for so long that other nests may have taken over its birds.
//!
//! The nest's core learns that from its peers, but only a moment after the thaw. A bird's thread may
//! run first, and answer from outdated state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::Time;

/// Just below the time for which other nests suspect a silent nest before they declare it dead.
const FREEZE: Duration = Duration::from_millis(4500);

#[derive(Debug, Default)]
pub(crate) struct Pulse {
    /// The time of the last beat in milliseconds, above 16 bits that count the freezes before it. One
    /// atomic holds both, so that no reader counts a freeze twice. 0 until the first beat.
    last: AtomicU64,
    /// The time of the first beat after the last freeze, in microseconds.
    thawed_at: AtomicU64,
}

/// A span of time without a freeze.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Thaw(u16);

impl Pulse {
    /// Call this every second, always from the same thread.
    pub(crate) fn beat(&self, now: Time) {
        let Thaw(freezes) = self.thaw(now);
        if self.is_overdue(now) {
            self.thawed_at.store(now.as_micros(), Ordering::Release);
        }
        self.last.store(((now.as_micros() / 1000) << 16) | u64::from(freezes), Ordering::Release);
    }

    pub(crate) fn since_freeze(&self, now: Time) -> Duration {
        if self.is_overdue(now) {
            return Duration::ZERO;
        }
        now.since(Time::from_micros(self.thawed_at.load(Ordering::Acquire)))
    }

    /// Whether there was a freeze since the last beat.
    fn is_overdue(&self, now: Time) -> bool {
        Thaw(self.last.load(Ordering::Acquire) as u16) != self.thaw(now)
    }

    /// The span that `now` belongs to. It changes with each freeze, even before the next beat.
    pub(crate) fn thaw(&self, now: Time) -> Thaw {
        let pulse = self.last.load(Ordering::Acquire);
        let last = Time::from_micros((pulse >> 16) * 1000);
        let is_overdue = pulse != 0 && now.since(last) >= FREEZE;
        Thaw((pulse as u16).wrapping_add(is_overdue.into()))
    }
}

#[cfg(test)]
mod tests {
    use crate::delivery::pulse::*;

    fn at(seconds: u64) -> Time {
        Time::from_micros((1_800_000_000 + seconds) * 1_000_000)
    }

    #[test]
    fn a_freeze_counts_once_and_before_the_next_beat() {
        let pulse = Pulse::default();
        let before = pulse.thaw(at(0));
        pulse.beat(at(1));
        pulse.beat(at(4));
        assert_eq!(pulse.thaw(at(8)), before);

        let after = pulse.thaw(at(15));
        assert_ne!(after, before);
        pulse.beat(at(15));
        assert_eq!(pulse.thaw(at(16)), after);
    }
}
