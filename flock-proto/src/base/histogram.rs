//! A histogram of durations, for metrics.

use std::time::Duration;

/// The bounds within each power of ten, in hundredths. None exceeds the one before by more than a
/// third, which limits the error of a quantile.
const STEPS: [u64; 10] = [100, 125, 150, 200, 250, 300, 400, 500, 600, 750];

/// The upper bounds of the buckets, in nanoseconds. One more bucket holds all longer durations.
const BOUNDS: [u64; 69] = {
    let (mut bounds, mut at) = ([0; _], 0);
    while at < bounds.len() {
        bounds[at] = STEPS[at % STEPS.len()] * 100 * 10_u64.pow((at / STEPS.len()) as u32);
        at += 1;
    }
    bounds
};

/// Counts durations in fixed buckets from 10 µs to 60 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS.len() + 1],
    sum: Duration,
}

impl Default for Histogram {
    fn default() -> Self {
        Self { counts: [0; _], sum: Duration::ZERO }
    }
}

impl Histogram {
    /// Adds `times` samples of this duration.
    pub fn add(&mut self, duration: Duration, times: u32) {
        let at = BOUNDS.partition_point(|&bound| Duration::from_nanos(bound) < duration);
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
        BOUNDS.into_iter().map(|bound| bound as f64 / 1e9).chain([f64::INFINITY]).zip(self.counts)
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
        assert_eq!(all.quantile(0.5), Some(0.875));
        all.add(Duration::MAX, 2);
        assert_eq!(all.quantile(0.99), Some(60.0));
        assert_eq!(all.since(&earlier).count(), 2);
    }

    #[test]
    fn a_quantile_is_off_by_at_most_a_third() {
        let durations = std::iter::successors(Some(10e-6), |seconds| Some(seconds * 1.01));
        for seconds in durations.take_while(|seconds| *seconds < 60.0) {
            let mut all = Histogram::default();
            all.add(Duration::from_secs_f64(seconds), 100);
            let error = all.quantile(0.99).unwrap() / seconds - 1.0;
            assert!(error.abs() <= 1.0 / 3.0, "{seconds} s: {error}");
        }
    }
}
