//! A histogram of durations, for metrics.

use std::time::Duration;

/// The upper bounds of the buckets, in microseconds. One more bucket holds all longer durations.
const BOUNDS: [u64; 19] = [
    10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000,
    500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// Counts durations in fixed buckets from 10 µs to 10 s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Adds `times` samples of this duration.
    pub fn add(&mut self, duration: Duration, times: u32) {
        let at = BOUNDS.partition_point(|&bound| Duration::from_micros(bound) < duration);
        if let Some(count) = self.counts.get_mut(at) {
            *count += u64::from(times);
        }
        self.sum = self.sum.saturating_add(duration.saturating_mul(times));
    }

    /// Adds all durations of another histogram.
    pub fn merge(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// Subtracts `earlier`, an older copy of this histogram. The result counts only the durations
    /// that were added since then.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        for (count, before) in self.counts.iter_mut().zip(earlier.counts) {
            *count = count.saturating_sub(before);
        }
        Self { sum: self.sum.saturating_sub(earlier.sum), ..self }
    }

    /// How many durations were added.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all durations.
    pub const fn sum(&self) -> Duration {
        self.sum
    }

    /// The upper bound of each bucket in seconds, with the bucket's count. The last bound is
    /// infinite.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        BOUNDS.into_iter().map(|bound| bound as f64 / 1e6).chain([f64::INFINITY]).zip(self.counts)
    }

    /// Estimates a quantile in seconds by linear interpolation. `None` if the histogram is empty.
    pub fn quantile(&self, quantile: f64) -> Option<f64> {
        let (mut rank, mut lower) = (self.count() as f64 * quantile, 0.0);
        for (upper, count) in self.buckets() {
            let (upper, count) = (if upper.is_finite() { upper } else { lower }, count as f64);
            if count > 0.0 && rank <= count {
                return Some(lower + (upper - lower) * rank / count);
            }
            (rank, lower) = (rank - count, upper);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_lie_in_the_buckets_of_their_durations() {
        let mut all = Histogram::default();
        assert_eq!(all.quantile(0.5), None);
        all.add(Duration::from_secs(1), 100);
        let earlier = all;
        assert_eq!(all.quantile(0.5), Some(0.75));
        all.add(Duration::MAX, 2);
        assert_eq!(all.quantile(0.99), Some(10.0));
        assert_eq!(all.since(&earlier).count(), 2);
    }
}
