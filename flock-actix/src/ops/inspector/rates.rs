//! Computes rates and a recent p99 from the counters of consecutive reports.

use std::collections::VecDeque;
use std::time::Duration;

use flock_proto::Histogram;
use tokio::time::Instant;

use crate::ops::monitor::census::Calls;

/// The time over which the p99 is computed.
pub(super) const WINDOW: Duration = Duration::from_secs(10);

/// One reading of counters that only grow.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) count: u64,
    pub(super) failures: u64,
    pub(super) times: Histogram,
}

pub(super) struct Rates {
    /// The time since the previous tally.
    pub(super) seconds: f64,
    pub(super) per_second: f64,
    pub(super) failures_per_second: f64,
    pub(super) p99_seconds: Option<f64>,
}

/// The recent tallies of one set of counters.
#[derive(Default)]
pub(super) struct Window(VecDeque<(Instant, Tally)>);

pub(super) fn is_failure(outcome: &str) -> bool {
    !matches!(outcome, "ok" | "cancelled")
}

impl Tally {
    pub(super) fn of(calls: &Calls) -> Self {
        let failures = calls.outcomes.iter().filter(|((_, outcome), _)| is_failure(outcome));
        Self {
            count: calls.outcomes.values().sum(),
            failures: failures.map(|(_, count)| count).sum(),
            times: calls.all_times(),
        }
    }
}

impl Window {
    /// Returns `None` if there is no recent tally to compare with.
    pub(super) fn add(&mut self, now: Instant, tally: Tally) -> Option<Rates> {
        let previous = self.0.pop_back().filter(|(at, _)| now - *at < 2 * WINDOW);
        self.0.retain(|(at, _)| now - *at < WINDOW);
        let rates = previous.map(|(at, previous)| {
            let seconds = (now - at).as_secs_f64().max(0.001);
            let oldest = self.0.front().map_or(&previous, |(_, oldest)| oldest);
            let rates = Rates {
                seconds,
                per_second: (tally.count - previous.count) as f64 / seconds,
                failures_per_second: (tally.failures - previous.failures) as f64 / seconds,
                p99_seconds: tally.times.since(&oldest.times).quantile(0.99),
            };
            self.0.push_back((at, previous));
            rates
        });
        self.0.push_back((now, tally));
        rates
    }
}
