//! How long the handlers of each message have run on one worker thread.
//!
//! Sampling would miss a rare slow run, and the exact clock would slow the fastest calls. So every run is
//! measured, but on a busy thread by a clock that advances only with the kernel's tick. Most short runs then
//! take no time, and a few a whole tick, which gives the right sum.

use std::cell::Cell;
use std::sync::Mutex;
use std::time::Duration;

use flock_proto::{MessageId, SpeciesId};

use crate::base::collections::SortedMap;
use crate::base::runtime::clock::{coarse_nanos, exact_nanos};
use crate::base::runtime::lock;

/// A thread measures this many runs by the exact clock, and then uses the coarse one for [`COARSE_FOR`].
const EXACT_RUNS: u32 = 256;
const COARSE_FOR: u64 = 1_000_000_000;

/// Twice the longest tick of a kernel. By the coarse clock, a shorter time says little about one run.
const LEAST_COARSE: Duration = Duration::from_millis(20);

/// A run counts as the longest until the end of the period after its own.
const PERIOD: u64 = 300_000_000_000;

thread_local! {
    /// When this thread next uses the exact clock, and for how many runs it has done so.
    static EXACT_FROM: Cell<u64> = const { Cell::new(0) };
    static EXACT_SO_FAR: Cell<u32> = const { Cell::new(0) };
}

/// One message of one species.
pub(crate) type HandlerId = (SpeciesId, MessageId);

/// The beginning of a run, in nanoseconds.
#[derive(Clone, Copy)]
pub(super) enum Start {
    Exact(u64),
    Coarse(u64),
}

#[derive(Debug, Default)]
pub(crate) struct HandlerTimes(Mutex<SortedMap<HandlerId, Runs>>);

#[derive(Debug, Default)]
struct Runs {
    total: Duration,
    /// The number of the last period with a run.
    period: u64,
    longest: Duration,
    longest_before: Duration,
}

/// What operators see of a handler.
#[cfg(any(test, feature = "metrics"))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HandlerTime {
    pub(crate) total: Duration,
    /// Of the last five to ten minutes.
    pub(crate) longest: Duration,
}

impl Start {
    #[inline]
    pub(super) fn now() -> Self {
        let now = coarse_nanos();
        if now < EXACT_FROM.get() { Self::Coarse(now) } else { Self::exact(now) }
    }

    #[cold]
    fn exact(coarse_now: u64) -> Self {
        EXACT_SO_FAR.set((EXACT_SO_FAR.get() + 1) % EXACT_RUNS);
        if EXACT_SO_FAR.get() == 0 {
            EXACT_FROM.set(coarse_now + COARSE_FOR);
        }
        Self::Exact(exact_nanos())
    }

    /// Whether there is no time to add, as after nearly all runs on a busy thread.
    #[inline]
    pub(super) fn is_now(self) -> bool {
        matches!(self, Self::Coarse(start) if start == coarse_nanos())
    }
}

impl HandlerTimes {
    /// Adds a run that ends now.
    pub(super) fn add(&self, handler: HandlerId, start: Start) {
        let (start, end, least) = match start {
            Start::Exact(start) => (start, exact_nanos(), Duration::ZERO),
            Start::Coarse(start) => (start, coarse_nanos(), LEAST_COARSE),
        };
        let time = Duration::from_nanos(end.saturating_sub(start));
        lock(&self.0).entry(handler).or_default().add(time, least, end / PERIOD);
    }

    /// Adds this thread's times to those of other threads.
    #[cfg(feature = "metrics")]
    pub(crate) fn add_to(&self, sums: &mut SortedMap<HandlerId, HandlerTime>) {
        let period = exact_nanos() / PERIOD;
        for (handler, runs) in lock(&self.0).iter_mut() {
            let HandlerTime { total, longest } = runs.read(period);
            let sum = sums.entry(*handler).or_default();
            sum.total += total;
            sum.longest = sum.longest.max(longest);
        }
    }
}

impl Runs {
    /// A `time` below `least` counts only towards the total.
    fn add(&mut self, time: Duration, least: Duration, period: u64) {
        self.advance_to(period);
        self.total += time;
        if time >= least {
            self.longest = self.longest.max(time);
        }
    }

    #[cfg(any(test, feature = "metrics"))]
    fn read(&mut self, period: u64) -> HandlerTime {
        self.advance_to(period);
        HandlerTime { total: self.total, longest: self.longest.max(self.longest_before) }
    }

    fn advance_to(&mut self, period: u64) {
        if period > self.period {
            let last = std::mem::take(&mut self.longest);
            self.longest_before = if period == self.period + 1 { last } else { Duration::ZERO };
            self.period = period;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::runtime::handler_times::*;

    #[test]
    fn the_longest_run_is_forgotten_after_the_next_period_and_a_tick_is_none() {
        let mut runs = Runs::default();
        runs.add(Duration::from_millis(300), LEAST_COARSE, 7);
        runs.add(Duration::from_millis(1), Duration::ZERO, 8);
        runs.add(Duration::from_millis(4), LEAST_COARSE, 8);
        let longest = [8, 9, 10].map(|period| runs.read(period).longest.as_millis());
        assert_eq!(longest, [300, 1, 0]);
        assert_eq!(runs.read(10).total, Duration::from_millis(305));

        // No read happens in the period between.
        runs.add(Duration::from_millis(300), LEAST_COARSE, 10);
        assert_eq!(runs.read(12).longest, Duration::ZERO);
    }
}
