//! Which builds the members of the flock run, and which ones have gone.

use std::time::Duration;

use flock_proto::{BuildId, Member, NestName, SpeciesId, Time, View};

use crate::base::collections::{SortedMap, SortedSet};

/// How long work waits for a build that has gone. A canary restarts in less.
const AWAITED_FOR: Duration = Duration::from_secs(180);

/// Beyond this, the names of former members are forgotten.
const MAX_OTHER_NESTS: usize = 4096;

#[derive(Default)]
pub(super) struct Census {
    /// The nests that had another build when they were last members.
    other_nests: SortedSet<NestName>,
    /// The builds whose first nest has started after that of this build, and since when they are gone.
    ///
    /// Only these are awaited. An earlier build knows the fields that this one has removed, and doesn't come back.
    later: SortedMap<(SpeciesId, BuildId), Option<Time>>,
}

impl Census {
    /// `others` has the other builds that can take birds.
    pub(super) fn on_view(
        &mut self,
        view: &View,
        others: &SortedSet<(SpeciesId, BuildId)>,
        now: Time,
    ) {
        let Some(me) = view.member(view.me()) else { return };
        if self.other_nests.len() > MAX_OTHER_NESTS {
            self.other_nests = SortedSet::new();
        }
        for member in view.members().iter() {
            if differ(me, member) {
                self.other_nests.insert(member.name.clone());
            } else {
                self.other_nests.remove(&member.name);
            }
        }
        for &(species, other) in others.iter() {
            // The members are sorted by the time of their start.
            let first =
                |wanted| view.members().iter().position(|member| build(member, species) == wanted);
            if first(Some(other)) > first(build(me, species)) {
                self.later.insert((species, other), None);
            }
        }
        self.later.retain(|later, gone_since| {
            *gone_since = (!others.contains(later)).then(|| gone_since.unwrap_or(now));
            gone_since.is_none_or(|since| now < since + AWAITED_FOR)
        });
    }

    pub(super) fn was_other(&self, nest: &NestName) -> bool {
        self.other_nests.contains(nest)
    }

    pub(super) fn has_later(&self, species: SpeciesId) -> bool {
        self.later.iter().any(|(later, gone_since)| later.0 == species && gone_since.is_none())
    }

    pub(super) fn misses_later(&self, species: SpeciesId, now: impl FnOnce() -> Time) -> bool {
        let of_species = self.later.iter().filter(|(later, _)| later.0 == species);
        let last_gone = of_species.filter_map(|(_, gone_since)| *gone_since).max();
        last_gone.is_some_and(|since| now() < since + AWAITED_FOR)
    }
}

/// Whether the members run more than one executable, or more than one build of a species.
pub(super) fn are_mixed(view: &View) -> bool {
    let mut first = SortedMap::new();
    let mut all = view.members().iter().flat_map(builds);
    all.any(|(species, build)| first.entry(*species).or_insert(*build) != build)
}

fn differ(me: &Member, other: &Member) -> bool {
    builds(me).any(|(species, own)| build(other, *species).is_some_and(|other| other != *own))
}

fn builds(member: &Member) -> impl Iterator<Item = (&SpeciesId, &BuildId)> {
    member.profile.builds.iter()
}

fn build(member: &Member, species: SpeciesId) -> Option<BuildId> {
    member.profile.builds.get(&species).copied()
}
