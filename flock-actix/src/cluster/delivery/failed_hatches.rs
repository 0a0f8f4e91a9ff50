//! Reports the failed hatches that the nest doesn't retry: those of birds that a call starts or
//! wakes. Otherwise only the callers would learn of them, and for a cast nobody.

use std::sync::Mutex;
use std::time::Duration;

use flock_proto::{BirdName, Event, Time};

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;

/// A failure is a problem for this long, unless the bird runs again.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The most birds of one species whose failures are remembered. Further ones are only counted.
const MAX_BIRDS: usize = 256;

/// The reason of a failure is truncated to this many bytes.
const MAX_REASON: usize = 1000;

/// The failures of each species, by its wire name.
#[derive(Debug, Default)]
pub(crate) struct FailedHatches(Mutex<SortedMap<&'static str, Failures>>);

#[derive(Debug, Default)]
struct Failures {
    total: u64,
    /// For each bird, when its hatch last failed, and why.
    recent: SortedMap<BirdName, (Time, String)>,
}

pub(crate) struct RecentFailures {
    pub(crate) species: &'static str,
    pub(crate) birds: usize,
    pub(crate) last: BirdName,
    pub(crate) reason: String,
}

impl DataPlane {
    #[cold]
    pub(super) fn report_failed_hatch(&self, species: &'static str, bird: &BirdName, reason: &str) {
        let reason = &reason[..reason.floor_char_boundary(MAX_REASON)];
        let mut all = lock(&self.failed_hatches.0);
        if all.entry(species).or_default().add(bird, reason, self.now()) {
            drop(all);
            self.nest.event(Event::NotHatched { bird: bird.clone(), reason: reason.to_owned() });
        }
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn failed_hatches_of(&self, species: &str) -> u64 {
        lock(&self.failed_hatches.0).get(species).map_or(0, |failures| failures.total)
    }

    pub(crate) fn recent_failed_hatches(&self) -> Vec<RecentFailures> {
        // Birds that run again are noticed here, so that a successful hatch costs nothing.
        let runs = |bird: &BirdName| {
            let entry = self.table.find(bird.as_str(), bird.hash64());
            entry.is_some_and(|entry| entry.phase() == BirdPhase::Running)
        };
        let mut all = lock(&self.failed_hatches.0);
        let now = self.now();
        let recent = all.iter_mut().filter_map(|(&species, failures)| {
            failures.forget_old(now);
            failures.recent.retain(|bird, _| !runs(bird));
            let (last, (_, reason)) = failures.recent.iter().max_by_key(|(_, (at, _))| *at)?;
            let birds = failures.recent.len();
            Some(RecentFailures { species, birds, last: last.clone(), reason: reason.clone() })
        });
        recent.collect()
    }
}

impl Failures {
    /// Returns `true` if the bird is newly remembered.
    fn add(&mut self, bird: &BirdName, reason: &str, now: Time) -> bool {
        self.total += 1;
        self.forget_old(now);
        (self.recent.len() < MAX_BIRDS || self.recent.contains_key(bird))
            && self.recent.insert(bird.clone(), (now, reason.to_owned())).is_none()
    }

    fn forget_old(&mut self, now: Time) {
        self.recent.retain(|_, (at, _)| now < *at + KEPT_FOR);
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::failed_hatches::*;

    #[test]
    fn all_failures_are_counted_but_few_are_reported() {
        let mut failures = Failures::default();
        let start = Time::default();
        let mut add = |n: usize, at| failures.add(&BirdName::new(&n.to_string()).unwrap(), "", at);
        assert_eq!((0..1000).filter(|&n| add(n, start)).count(), MAX_BIRDS);
        assert!(!add(0, start + KEPT_FOR / 2));
        assert!(add(1, start + KEPT_FOR));
        assert_eq!((failures.total, failures.recent.len()), (1002, 2));
    }
}
