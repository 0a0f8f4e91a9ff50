//! Lets each bird run on a build of the program that can decode its messages and its stored values completely.
//!
//! While all nests have the same build, none of this runs. Otherwise:
//!
//! 1. A bird tries to decode each message from another nest before it takes it, and its stored values when it
//!    hatches. If decoding fails or finds unknown fields, the payload is copied into a `PayloadSample`.
//! 2. The bird takes no further message, and its nest sends the sample to one nest of each other build.
//! 3. If one of them can decode more of the payload, the core moves the bird there. The message goes along with the
//!    rest of the mailbox. The bird stays if the unknown fields only have the values that are their defaults in
//!    that build.
//!
//! A bird in memory needs no other build for new fields of its snapshot's outermost struct, because it keeps them.
//!
//! If no build reads more, the bird handles what it can, and the nest reports the rest.
//!
//! - `identity`: what tells one build from another. `census`: which builds the flock has and had.
//! - `types`: the types of a species' messages and stored values in this build.
//! - `sample`: takes a sample, and compares this build with the one that has sent a sample.
//! - `search`: steps 2 and 3. `wait`: what a bird remembers of them. `moves`: how often a call has caused them.
//! - `unread`: what no build could decode, for health checks. `names`: finds the name of an unknown method.

mod census;
pub(crate) mod identity;
pub(crate) mod moves;
pub(crate) mod names;
pub(crate) mod sample;
mod search;
pub(crate) mod types;
pub(crate) mod unread;
pub(crate) mod wait;

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::{BuildId, NestName, SpeciesId, Time, View};

use crate::base::collections::SortedSet;
use crate::base::runtime::lock;

/// A nest that has remembered this many verdicts forgets them all.
const MAX_VERDICTS: usize = 4096;

/// How long a cast can wait in a mailbox.
const QUEUED_FOR: Duration = Duration::from_secs(3600);

/// The other builds in the flock, and what they have said about samples. All times are those of the calendar, which
/// jobs and reminders use.
#[derive(Default)]
pub(crate) struct Builds {
    /// Whether the flock has any other build. Atomic, because it is read for each message from another nest.
    differ: AtomicBool,
    /// Whether any two members differ in their builds. Unlike `differ`, this also counts nests without birds.
    are_mixed: AtomicBool,
    /// The end of [`Self::were_mixed`] in microseconds, or 0 once that has passed.
    mixed_until: AtomicU64,
    known: Mutex<OtherBuilds>,
    census: Mutex<census::Census>,
    pub(crate) moves: moves::Moves,
    pub(crate) unread: unread::Unread,
}

#[derive(Default)]
struct OtherBuilds {
    others: SortedSet<(SpeciesId, BuildId)>,
    generation: Generation,
    /// Cached verdicts, by the digest of their sample. `ReadsMore`, which moves the bird, isn't cached.
    verdicts: HashMap<u64, BuildVerdict>,
}

/// Changes whenever a build comes or goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Generation(u64);

/// How well another build decodes a sample. The variants are ordered from worst to best.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
enum BuildVerdict {
    NoBetter,
    /// It knows the fields, and they have their defaults.
    OnlyDefaults,
    ReadsMore,
}

impl Builds {
    #[inline]
    pub(crate) fn differ(&self) -> bool {
        self.differ.load(Ordering::Relaxed)
    }

    pub(crate) fn are_mixed(&self) -> bool {
        self.are_mixed.load(Ordering::Relaxed)
    }

    /// Whether the nest of this name had another build when it was last a member.
    pub(crate) fn was_other(&self, nest: &NestName) -> bool {
        lock(&self.census).was_other(nest)
    }

    /// Whether a build that was deployed after this one runs the species.
    pub(crate) fn has_later(&self, species: SpeciesId) -> bool {
        lock(&self.census).has_later(species)
    }

    /// Whether the builds are mixed, or were so recently that payloads of another one may still wait in a queue.
    pub(crate) fn were_mixed(&self, now: impl FnOnce() -> Time) -> bool {
        let until = self.mixed_until.load(Ordering::Relaxed);
        let is_recent = until != 0 && now().as_micros() < until;
        if until != 0 && !is_recent {
            let _ =
                self.mixed_until.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
        is_recent || self.are_mixed()
    }

    /// Whether a later build has gone a moment ago, and may come back.
    pub(crate) fn misses_later(&self, species: SpeciesId, now: impl FnOnce() -> Time) -> bool {
        lock(&self.census).misses_later(species, now)
    }

    pub(super) fn on_view(&self, view: &View, species: impl Iterator<Item = SpeciesId>, now: Time) {
        let of_species = |id| view.other_builds(id).map(move |(_, build)| (id, build));
        let others: SortedSet<_> = species.flat_map(of_species).collect();
        if self.are_mixed.swap(census::are_mixed(view), Ordering::Relaxed) {
            self.mixed_until.store((now + QUEUED_FOR).as_micros(), Ordering::Relaxed);
        }
        lock(&self.census).on_view(view, &others, now);
        let mut known = lock(&self.known);
        if !known.others.iter().eq(others.iter()) {
            self.differ.store(!others.is_empty(), Ordering::Relaxed);
            let generation = Generation(known.generation.0 + 1);
            *known = OtherBuilds { others, generation, verdicts: HashMap::new() };
        }
    }

    fn generation(&self) -> Generation {
        lock(&self.known).generation
    }

    fn verdict(&self, digest: u64) -> Option<BuildVerdict> {
        lock(&self.known).verdicts.get(&digest).copied()
    }

    fn remember(&self, generation: Generation, digest: u64, verdict: BuildVerdict) {
        let mut known = lock(&self.known);
        if known.verdicts.len() >= MAX_VERDICTS {
            known.verdicts.clear();
        }
        if known.generation == generation {
            known.verdicts.insert(digest, verdict);
        }
    }
}
