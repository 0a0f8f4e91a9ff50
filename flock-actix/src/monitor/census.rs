//! Counts the birds and calls of this nest. Birds are counted from scratch each time, so the
//! numbers can't drift. Counting birds blocks the calling thread.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use flock_proto::{BirdSummary, Histogram, NestId, SpeciesId, View};

use crate::delivery::DataPlane;
use crate::delivery::bird_entry::{Entry, Phase, State};
use crate::delivery::stats::CallRoute;
use crate::error::CallError;
use crate::flock::Flock;
use crate::runtime::lock;

/// The core lists this many birds at a time, and does its other work between batches.
const BIRDS_PER_STEP: usize = 1024;

/// The birds of this nest.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// The number of birds by species and state.
    pub(crate) birds: BTreeMap<(SpeciesId, &'static str), usize>,
    /// How many names the hash ring assigns to this nest.
    pub(crate) owned: usize,
    /// How many of the `owned` birds have no eligible nest to run on. An eligible nest must know
    /// the bird's species and have all of its required labels.
    pub(crate) unplaced: usize,
    /// How many messages wait in inboxes.
    pub(crate) queued: usize,
}

impl Census {
    /// Counts the birds, and passes each entry of the bird table to `visit`. Returns `None` if the
    /// core doesn't answer.
    pub(crate) fn take(flock: &Flock, mut visit: impl FnMut(&Entry, &mut State)) -> Option<Self> {
        let (mut census, view) = (Self::default(), flock.plane().view());
        let ids: Vec<_> = flock.plane().all_species().map(|it| SpeciesId::of(it.name)).collect();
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
pub(crate) const fn label(phase: &Phase) -> &'static str {
    match phase {
        Phase::Hatching => "hatching",
        Phase::Retrying(_) => "retrying",
        Phase::Running => "running",
        Phase::Ending => "ending",
        Phase::Grounded(_) => "grounded",
        Phase::Waiting(_) | Phase::Departed | Phase::Moved(_) | Phase::Gone => "pending",
    }
}

/// Visits each bird that belongs to the nest `owner`. Returns `None` if the core doesn't answer.
pub(crate) fn scan(
    flock: &Flock,
    view: &View,
    owner: NestId,
    mut visit: impl FnMut(BirdSummary),
) -> Option<()> {
    let mut ranges = if view.is_uniform() {
        view.ring().arcs(owner).flat_map(|arc| arc.ranges()).collect()
    } else {
        vec![(0, u64::MAX)]
    };
    while !ranges.is_empty() {
        let birds;
        (birds, ranges) = flock
            .core()?
            .inspect_blocking(|nest| (nest.scan(&mut ranges, BIRDS_PER_STEP), ranges))?;
        birds.into_iter().filter(|bird| bird.owner == Some(owner)).for_each(&mut visit);
    }
    Some(())
}

/// The calls that were made on this nest since its start.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(crate) outcomes: BTreeMap<(CallRoute, &'static str), u64>,
    /// Indexed by [`CallRoute`].
    pub(crate) times: [Histogram; 2],
}

impl Calls {
    pub(crate) fn of(plane: &DataPlane) -> Self {
        let mut all = Self::default();
        // Each count begins at 0, because Prometheus sees no increase in the first sample.
        for outcome in CallError::labels().chain(["cancelled"]) {
            all.outcomes.extend([CallRoute::Local, CallRoute::Remote].map(|it| ((it, outcome), 0)));
        }
        for shard in &plane.stats.calls {
            for route in [CallRoute::Local, CallRoute::Remote] {
                let answered = shard.answered[route as usize].load(Ordering::Relaxed);
                *all.outcomes.entry((route, "ok")).or_default() += answered;
                all.times[route as usize].merge(&lock(&shard.times)[route as usize]);
            }
            for (key, count) in lock(&shard.failed).iter() {
                *all.outcomes.entry(*key).or_default() += count;
            }
        }
        all
    }
}

impl Flock {
    /// Runs blocking work on a separate thread. Returns `None` if the nest is shut down.
    pub(crate) async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let flock = Self::within(self.plane().clone());
        self.plane().side_thread.get()?.unblock(move || work(&flock)).await?
    }
}
