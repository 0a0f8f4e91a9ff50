//! Limits the number of birds that stay awake, whatever their estimated size.
//!
//! These limits put no bird to sleep before the usual idle time. So they never make a nest slower than one
//! whose birds don't stay awake.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use crate::base::runtime::clock::Clock;
use crate::cluster::memory::idle_birds::SleepRequests;
use crate::cluster::memory::{Budget, DURABLE_IDLE_TIME};

/// Every nest has the names of all awake birds in its registry, at about 120 bytes each. One name for this
/// many bytes of budget keeps the registry below a quarter of the budget.
const BUDGET_PER_NAME: usize = 512;

/// A joining nest must fetch all names.
const MOST_IN_FLOCK: usize = 1_000_000;

/// The control thread goes through all birds of its nest whenever the hash ring changes.
const MOST_ON_NEST: usize = 250_000;

/// Calls wait behind the birds that end on their thread, so only this many are asked at a time.
const EVICTED_AT_ONCE: usize = 64;
const SEARCHED_AT_ONCE: usize = 4096;

/// If there are too many birds, those that were unused for the first of these times are evicted, then those for the
/// second, and so on.
const OLDEST_FIRST: [Duration; 3] =
    [Duration::from_secs(3600), Duration::from_secs(600), DURABLE_IDLE_TIME];

const COUNT_EVERY: Duration = Duration::from_secs(5);

/// How many birds each of this many nests may keep awake.
fn most_birds(budget: usize, nests: usize) -> usize {
    ((budget / BUDGET_PER_NAME).min(MOST_IN_FLOCK) / nests.max(1)).clamp(1, MOST_ON_NEST)
}

impl Budget {
    /// Limits this nest to its share of the names in the registry.
    pub(crate) fn share_names_among(&self, nests: usize) {
        self.most_birds.store(most_birds(self.nominal(), nests), Relaxed);
    }

    /// Puts birds to sleep that stay awake and have been unused for this long, until only `keep` birds are left.
    /// Returns how many it has asked.
    pub(crate) async fn evict_unused(
        &self,
        unused_for: Duration,
        keep: usize,
        clock: Clock,
    ) -> usize {
        let mut requests = SleepRequests::default();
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
            let birds = next.filter_map(|slot| self.candidates.evict_unused(slot, unused_for, now));
            for bird in birds.take(excess.min(EVICTED_AT_ONCE).saturating_sub(requests.count())) {
                requests.add(bird);
                asked += 1;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Keeps the number of birds within its limit, for ever.
    pub(crate) async fn limit_awake_birds(self: Arc<Self>, clock: Clock) {
        loop {
            sleep(COUNT_EVERY).await;
            for unused_for in OLDEST_FIRST {
                self.evict_unused(unused_for, self.most_birds.load(Relaxed), clock).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::memory::awake_limit::*;

    #[test]
    fn the_number_of_awake_birds_has_a_limit_however_large_the_budget_is() {
        assert_eq!(
            [0, 1, 3, 100].map(|nests| most_birds(usize::MAX, nests)),
            [250_000, 250_000, 250_000, 10_000]
        );
        assert_eq!(most_birds(256 << 20, 3), 174_762);
    }
}
