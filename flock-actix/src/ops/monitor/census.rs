//! Counts the birds and calls of this nest. Birds are counted from scratch each time, so the
//! numbers can't drift. Counting birds blocks the calling thread.

use std::sync::atomic::Ordering;

use flock_proto::{BirdSummary, Histogram, NestId, SpeciesId, View};

use crate::base::collections::SortedMap;
use crate::base::error::CallError;
use crate::base::runtime::handler_times::HandlerTime;
use crate::base::runtime::lock;
use crate::cluster::control::status::reporter_of_ownerless;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::stats::{CallRoute, CallStats};
use crate::engine::flock::Flock;

/// The core lists this many birds at a time, and does its other work between batches.
const BIRDS_PER_STEP: usize = 1024;

const ALL_HASHES: (u64, u64) = (0, u64::MAX);

/// The birds of this nest.
#[derive(Debug, Default)]
pub(crate) struct Census {
    pub(crate) birds: SortedMap<(SpeciesId, &'static str), usize>,
    /// How many names the hash ring assigns to this nest.
    pub(crate) owned: usize,
    /// How many of the `owned` birds have no eligible nest to run on. An eligible nest must know
    /// the bird's species and have all of its required labels.
    pub(crate) unplaced: usize,
    /// How many messages wait in mailboxes.
    pub(crate) queued: usize,
}

impl Census {
    /// Counts the birds, and passes each entry of the bird table to `visit`. Returns `None` if the
    /// core doesn't answer.
    pub(crate) fn take(
        flock: &Flock,
        mut visit: impl FnMut(&BirdEntry, &mut State),
    ) -> Option<Self> {
        let (mut census, view) = (Self::default(), flock.plane().view());
        let ids: Vec<_> =
            flock.plane().hosted_species().map(|species| SpeciesId::of(species.name)).collect();
        for entry in flock.plane().table.entries() {
            entry.with(|state| {
                census.queued += state.inbox.len();
                if let Some(&species) =
                    state.instance.as_ref().and(ids.get(usize::from(state.species)))
                {
                    *census.birds.entry((species, label(&state.phase))).or_default() += 1;
                }
                visit(&entry, state);
            });
        }
        scan(flock, &view, view.me(), |bird| {
            census.owned += 1;
            census.unplaced += usize::from(bird.unplaced);
            if bird.grounded || bird.asleep {
                let state = if bird.grounded { "grounded" } else { "asleep" };
                *census.birds.entry((bird.species, state)).or_default() += 1;
            }
        })?;
        Some(census)
    }
}

/// Returns the label for a bird's state in metrics and on the live page.
pub(crate) const fn label(phase: &BirdPhase) -> &'static str {
    match phase {
        BirdPhase::Hatching => "hatching",
        BirdPhase::Retrying(_) => "retrying",
        BirdPhase::Running => "running",
        BirdPhase::Ending => "ending",
        BirdPhase::Grounded(_) => "grounded",
        BirdPhase::Waiting(_)
        | BirdPhase::BackingOff(_)
        | BirdPhase::Departed
        | BirdPhase::Moved(_)
        | BirdPhase::Gone => "pending",
    }
}

/// Visits each bird that belongs to the nest `owner`, or that has no owner and is reported by that nest. Returns
/// `None` if the core doesn't answer.
pub(crate) fn scan(
    flock: &Flock,
    view: &View,
    owner: NestId,
    mut visit: impl FnMut(BirdSummary),
) -> Option<()> {
    if reporter_of_ownerless(view) == Some(owner) {
        return scan_ranges(flock, vec![ALL_HASHES], |bird| {
            if bird.owner.is_none() {
                visit(BirdSummary { unplaced: true, asleep: false, ..bird });
            }
        });
    }
    let ranges = if view.is_uniform() {
        view.ring().arcs(owner).flat_map(|arc| arc.ranges()).collect()
    } else {
        vec![ALL_HASHES]
    };
    scan_ranges(flock, ranges, |bird| {
        if bird.owner == Some(owner) {
            visit(bird);
        }
    })
}

/// Visits each bird in this nest's registry. Returns `None` if the core doesn't answer.
#[cfg(feature = "http")]
pub(crate) fn scan_all(flock: &Flock, visit: impl FnMut(BirdSummary)) -> Option<()> {
    scan_ranges(flock, vec![ALL_HASHES], visit)
}

fn scan_ranges(
    flock: &Flock,
    mut ranges: Vec<(u64, u64)>,
    mut visit: impl FnMut(BirdSummary),
) -> Option<()> {
    while !ranges.is_empty() {
        let birds;
        (birds, ranges) = flock
            .core()
            .inspect_blocking(|nest| (nest.scan(&mut ranges, BIRDS_PER_STEP), ranges))?;
        birds.into_iter().for_each(&mut visit);
    }
    Some(())
}

/// The calls that were made on this nest since its start.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(crate) outcomes: SortedMap<(CallRoute, &'static str), u64>,
    /// Indexed by [`CallRoute`].
    pub(crate) times: [Histogram; 2],
}

/// The wire names of a species and of a message.
pub(crate) type SpeciesAndMessage = [&'static str; 2];

impl Calls {
    pub(crate) fn by_kind(plane: &DataPlane) -> SortedMap<SpeciesAndMessage, Self> {
        let kinds = plane.stats.calls.all().map(|stats| {
            let mut calls = Self::default();
            stats.shards.iter().for_each(|shard| calls.add_shard(shard));
            ([stats.kind.species, stats.kind.message], calls)
        });
        kinds.collect()
    }

    pub(crate) fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        // Each count begins at 0, because Prometheus sees no increase in the first sample.
        for outcome in CallError::labels().chain(["ok", "cancelled"]) {
            all.outcomes
                .extend([CallRoute::Local, CallRoute::Remote].map(|route| ((route, outcome), 0)));
        }
        parts.into_iter().for_each(|part| all.add(&part.outcomes, &part.times));
        all
    }

    fn add_shard(&mut self, shard: &CallStats) {
        for route in [CallRoute::Local, CallRoute::Remote] {
            let answered = shard.answered[route as usize].load(Ordering::Relaxed);
            *self.outcomes.entry((route, "ok")).or_default() += answered;
        }
        let times = *lock(&shard.times);
        self.add(&lock(&shard.failed), &times);
    }

    fn add(
        &mut self,
        outcomes: &SortedMap<(CallRoute, &'static str), u64>,
        times: &[Histogram; 2],
    ) {
        for (key, count) in outcomes {
            *self.outcomes.entry(*key).or_default() += count;
        }
        self.times.iter_mut().zip(times).for_each(|(sum, times)| sum.merge(times));
    }

    /// The counts by outcome, over both routes.
    pub(crate) fn by_outcome(&self) -> SortedMap<&'static str, u64> {
        let mut counts = SortedMap::new();
        for ((_, outcome), count) in &self.outcomes {
            *counts.entry(*outcome).or_default() += count;
        }
        counts
    }

    /// The durations over both routes.
    pub(crate) fn all_times(&self) -> Histogram {
        let [mut times, remote] = self.times;
        times.merge(&remote);
        times
    }
}

impl Flock {
    /// Runs blocking work on a separate thread. Returns `None` if the nest has no such thread, or is shut down.
    pub(crate) async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let flock = self.without_shutdown_guard();
        self.plane().side.thread.get()?.unblock(move || work(&flock)).await?
    }
}

/// The time of each handler that has run on this nest, by the wire names of its species and its message.
pub(crate) fn handler_times(plane: &DataPlane) -> SortedMap<SpeciesAndMessage, HandlerTime> {
    let mut sums = SortedMap::new();
    for worker in plane.stats.workers.get().into_iter().flatten() {
        worker.times.add_to(&mut sums);
    }
    let named = sums.into_iter().filter_map(|((species, message), time)| {
        let species = plane.species(species)?;
        Some(([species.name, (species.message)(message)?], time))
    });
    named.collect()
}
