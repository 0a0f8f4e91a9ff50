//! What bounds the birds that stay awake, besides their estimated bytes.
//!
//! These limits put no bird to sleep before the usual idle time. So they never make a nest slower than one
//! whose birds don't stay awake.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use crate::error::amounts::Size;
use crate::memory::idle_birds::Requests;
use crate::memory::{Budget, DURABLE_IDLE_TIME, machine};
use crate::runtime::clock::Clock;
use crate::runtime::process;

/// Every nest has the names of all awake birds in its registry, at about 120 bytes each. One name for this
/// many bytes of budget keeps the registry below a quarter of the budget.
const BUDGET_PER_NAME: usize = 512;

/// A joining nest must fetch all names.
const MOST_IN_FLOCK: usize = 1_000_000;

/// The control thread goes through all birds of its nest whenever the hash ring changes.
const MOST_ON_NEST: usize = 250_000;

/// Calls wait behind the birds that end on their thread, so only this many are asked at a time.
const DISMISSED_AT_ONCE: usize = 64;
const SEARCHED_AT_ONCE: usize = 4096;

/// If there are too many birds, a search is made for each of these times without use.
const OLDEST_FIRST: [Duration; 3] =
    [Duration::from_secs(3600), Duration::from_secs(600), DURABLE_IDLE_TIME];

/// A process is short of memory above this share of what it may use.
const SHORT_AT_PERCENT: u64 = 85;
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// How many birds each of this many nests may keep awake.
fn most_birds(budget: usize, nests: usize) -> usize {
    ((budget / BUDGET_PER_NAME).min(MOST_IN_FLOCK) / nests.max(1)).clamp(1, MOST_ON_NEST)
}

impl Budget {
    /// Limits this nest to its share of the names in the registry.
    pub(crate) fn share_names_among(&self, nests: usize) {
        self.most_birds.store(most_birds(self.limit, nests), Relaxed);
    }

    /// Puts birds to sleep that stay awake and have been unused for this long, until only `keep` birds are left.
    /// Returns how many it has asked.
    pub(crate) async fn dismiss(&self, unused_for: Duration, keep: usize, clock: Clock) -> usize {
        let mut requests = Requests::default();
        let mut slots = self.candidates.slots();
        let mut asked = 0;
        loop {
            requests.review();
            let excess = self.candidates.count().saturating_sub(keep);
            if excess == 0 || (slots.is_empty() && requests.count() == 0) {
                return asked;
            }
            let now = clock.now();
            let next = slots.by_ref().take(SEARCHED_AT_ONCE);
            let birds = next.filter_map(|it| self.candidates.dismiss(it, unused_for, now));
            for bird in birds.take(excess.min(DISMISSED_AT_ONCE).saturating_sub(requests.count())) {
                requests.add(bird);
                asked += 1;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Keeps the number of birds and the memory of the process within their limits, for ever. The estimates miss
    /// what birds keep in plain fields, which could otherwise add up until the process is killed.
    pub(crate) async fn limit_lingering(self: Arc<Self>, clock: Clock) {
        self.keep_within(machine::for_process(self.limit as u64), process::memory, clock).await;
    }

    async fn keep_within(&self, allowed: u64, resident: impl Fn() -> Option<usize>, clock: Clock) {
        let mut is_reported = false;
        loop {
            sleep(MEASURE_EVERY).await;
            for unused_for in OLDEST_FIRST {
                self.dismiss(unused_for, self.most_birds.load(Relaxed), clock).await;
            }
            if let Some(resident) = resident()
                && resident as u64 > allowed / 100 * SHORT_AT_PERCENT
                && self.dismiss(DURABLE_IDLE_TIME, 0, clock).await > 0
                && !std::mem::replace(&mut is_reported, true)
            {
                tracing::warn!(
                    "this process holds {}, far more than its birds' estimated size or nearly all that it may \
                     use, so idle birds sleep in spite of `Builder::stay_awake`. Give it more memory, or keep \
                     less in the birds' plain fields",
                    Size(resident)
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use flock_proto::Time;
    use tokio::time::timeout;

    use crate::memory::Uses;
    use crate::memory::lingering::*;

    #[test]
    fn the_number_of_awake_birds_has_a_limit_however_large_the_budget_is() {
        assert_eq!(
            [0, 1, 3, 100].map(|it| most_birds(usize::MAX, it)),
            [250_000, 250_000, 250_000, 10_000]
        );
        assert_eq!(most_birds(256 << 20, 3), 174_762);
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_that_is_short_of_memory_dismisses_the_birds_that_are_past_the_idle_time() {
        let clock = Clock::new();
        let budget = Budget::new(usize::MAX);
        let birds = [Time::default(), clock.now()]
            .map(|used| budget.enlist(Waker::noop(), Some(Arc::new(Uses::new(true, used)))));
        for (resident, asked) in [(840, [false, false]), (860, [true, false])] {
            let watch = budget.keep_within(1000, || Some(resident), clock);
            assert!(timeout(MEASURE_EVERY + Duration::from_millis(10), watch).await.is_err());
            assert_eq!(birds.each_ref().map(|it| it.is_asked()), asked);
        }
    }
}
