//! Rate limit for events and log lines that unauthenticated or faulty peers can cause.

use std::sync::Mutex;
use std::time::Duration;

use flock_proto::Time;

use crate::base::runtime::lock;

const BURST: u32 = 16;

/// The refill interval of [`LogLimiter::new`]: after a burst, one report passes per interval.
const EVERY: Duration = Duration::from_secs(1);

/// A token bucket for reports. Reports beyond the limit are only counted.
#[derive(Debug)]
pub(crate) struct LogLimiter {
    burst: u32,
    every: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The remaining tokens: how many reports may pass right now.
    left: u32,
    /// When tokens were last added.
    since: Time,
    suppressed: u64,
}

impl Default for LogLimiter {
    /// Passes an arbitrary start time. Any time works, because a new limiter's bucket is full.
    fn default() -> Self {
        Self::new(Time::default())
    }
}

impl LogLimiter {
    pub(crate) fn new(now: Time) -> Self {
        Self::with(now, BURST, EVERY)
    }

    /// Lets `burst` reports through at once, and then one per `every`.
    pub(crate) const fn with(now: Time, burst: u32, every: Duration) -> Self {
        Self { burst, every, state: Mutex::new(State { left: burst, since: now, suppressed: 0 }) }
    }

    /// Returns the text `why` if the rate limit allows a report now. If reports were suppressed
    /// since the previous one, their number is appended to the text.
    pub(crate) fn report(&self, now: Time, why: String) -> Option<String> {
        Some(match self.allow(now)? {
            0 => why,
            n => format!("{why} (and {n} more that weren't reported)"),
        })
    }

    /// Returns `Some(n)` if the rate limit allows a report now, where `n` reports were suppressed
    /// since the previous one.
    pub(crate) fn allow(&self, now: Time) -> Option<u64> {
        let mut state = lock(&self.state);
        let more = now.since(state.since).as_millis() / self.every.as_millis();
        if more > 0 {
            let left = u32::try_from(more).unwrap_or(self.burst).saturating_add(state.left);
            state.left = left.min(self.burst);
            state.since = now;
        }
        if state.left == 0 {
            state.suppressed += 1;
            return None;
        }
        state.left -= 1;
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::transport::log_limiter::*;

    #[test]
    fn sixteen_reports_pass_and_then_one_per_second() {
        let at = |ms: u64| Time::from_micros(ms * 1000);
        let limiter = LogLimiter::new(at(0));
        let reported = |ms| limiter.report(at(ms), "no".into());
        assert_eq!((0..100).filter_map(|_| reported(1)).count(), 16);
        assert_eq!(reported(999), None);
        let after = reported(1001).unwrap();
        assert!(after.starts_with("no (and 85 more"), "{after}");
        assert_eq!(reported(1500), None);
        assert_eq!((0..100).filter_map(|_| reported(3_600_000)).count(), 16);
    }
}
