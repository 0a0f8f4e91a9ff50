//! The restart limit and the backoff, counted per bird.

use std::collections::VecDeque;
use std::time::Duration;

use flock_proto::{Rng, Time};

use crate::base::collections::sort_by;

/// The longest backoff, as a multiple of the first one.
const LAST_BACKOFF: u32 = 200;

/// The crashes of one bird within the window of its restart limit.
#[derive(Debug)]
pub(super) struct CrashLog {
    limit: usize,
    window: Duration,
    times: VecDeque<Time>,
    rng: Rng,
    /// Set if the next crash doesn't count. The bird then waits as after this many crashes.
    exemption: Option<u32>,
}

impl CrashLog {
    /// Allows at most `limit` restarts within `window`. `ages` lists the bird's crashes on previous
    /// nests, as the time elapsed since each crash.
    pub(super) fn new(
        limit: u32,
        window: Duration,
        now: Time,
        ages: &[Duration],
        seed: u64,
    ) -> Self {
        let at = |age: &Duration| now.as_micros().saturating_sub(age.as_micros() as u64);
        let recent = ages.iter().filter(|age| **age < window);
        let mut times: Vec<_> = recent.map(at).map(Time::from_micros).collect();
        sort_by(&mut times, Ord::cmp);
        let rng = Rng::new(seed ^ now.as_micros());
        Self { limit: limit as usize, window, times: times.into(), rng, exemption: None }
    }

    /// Makes the next crash not count, because it has interrupted a reminder. The reminder's own backoff already
    /// limits such crashes, and an outage that makes its handler panic must not ground the bird.
    pub(super) const fn exempt_next_crash(&mut self) {
        self.exemption = Some(1);
    }

    /// Makes the next crash not count, because the bird's own future has left a state that can't be stored. The bird
    /// must not be grounded, because only a running bird can take a call that makes the state smaller. The longer
    /// pause limits how often that future fails again.
    pub(super) const fn exempt_unstorable_state(&mut self) {
        self.exemption = Some(4);
    }

    /// Records a crash. Returns how long the bird must wait before it hatches again, or `None` if it
    /// has exceeded its restart limit. `first` is the wait after a single crash.
    pub(super) fn record(&mut self, now: Time, first: Duration) -> Option<Duration> {
        if let Some(crashes) = self.exemption.take() {
            return Some(self.backoff(crashes, first));
        }
        self.times.push_back(now);
        // Keep at most `limit + 1` crashes, which is enough to tell that the limit was exceeded.
        while self.times.len() > self.limit.saturating_add(1)
            || self.times.front().is_some_and(|&first| now.since(first) >= self.window)
        {
            self.times.pop_front();
        }
        let crashes = self.times.len();
        (crashes <= self.limit).then(|| self.backoff(crashes as u32, first))
    }

    pub(super) fn ages(&self, now: Time) -> Vec<Duration> {
        self.times.iter().map(|&at| now.since(at)).filter(|age| *age < self.window).collect()
    }

    /// How long to wait after this many consecutive failures. Each wait is twice as long as the one
    /// before, up to 200 times the first. The jitter of 25 % keeps birds that failed together from
    /// retrying together.
    pub(super) fn backoff(&mut self, failures: u32, first: Duration) -> Duration {
        let doublings = failures.saturating_sub(1).min(16);
        let whole = first.saturating_mul((1 << doublings).min(LAST_BACKOFF));
        let percent = 75 + self.rng.below(51) as u32;
        whole * percent / 100
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::supervision::restart_limit::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Time {
        Time::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn the_limit_counts_crashes_within_its_window_only() {
        let mut log = CrashLog::new(2, 10 * SECOND, at(100), &[], 1);
        assert!(log.record(at(100), SECOND).is_some());
        assert!(log.record(at(101), SECOND).is_some());
        assert!(
            log.record(at(112), SECOND).is_some(),
            "the first two crashes are outside the window"
        );
        assert!(log.record(at(113), SECOND).is_some());
        assert!(log.record(at(114), SECOND).is_none());
        assert_eq!(log.ages(at(114)).len(), 3);
    }

    #[test]
    fn a_limit_of_five_allows_five_restarts_and_none_allows_none() {
        let mut log = CrashLog::new(5, 30 * SECOND, at(100), &[], 1);
        let survived =
            (0..6).map(|n| log.record(at(100 + n), SECOND).is_some()).collect::<Vec<_>>();
        assert_eq!(survived, [true, true, true, true, true, false]);
        assert!(CrashLog::new(0, 30 * SECOND, at(100), &[], 1).record(at(100), SECOND).is_none());
    }

    #[test]
    fn a_bird_that_moves_takes_its_crashes_along() {
        let mut log = CrashLog::new(2, 10 * SECOND, at(100), &[9 * SECOND, 2 * SECOND], 1);
        assert_eq!(log.ages(at(100)), [9 * SECOND, 2 * SECOND]);
        assert!(log.record(at(100), SECOND).is_none());
        let mut late = CrashLog::new(2, 10 * SECOND, at(100), &[11 * SECOND, 2 * SECOND], 1);
        assert!(late.record(at(100), SECOND).is_some());
    }

    #[test]
    fn the_backoff_doubles_up_to_ten_seconds_with_25_percent_jitter() {
        let mut log = CrashLog::new(100, 1000 * SECOND, at(0), &[], 7);
        for crash in 0..20u32 {
            let whole = (50u128 << crash).min(10_000);
            let backoff = log.record(at(0), Duration::from_millis(50)).expect("a restart");
            let backoff = backoff.as_millis();
            assert!((whole * 3 / 4..=whole * 5 / 4).contains(&backoff), "{crash}: {backoff}");
        }
    }
}
