//! Which nest looks after which sleeping birds.

use std::ops::Range;

use flock_proto::{NestId, NestState, SpeciesId, View};

use crate::store::SLOTS;

/// Returns the slots in which this nest wakes the birds of a species. The nests on which the species
/// is durable take equal parts, in the order of their ids.
///
/// A wake-up is an ordinary call, so the nest that makes it need not be the one that runs the bird.
/// It does no harm if two nests take the same slot while their views differ.
pub(super) fn slots(view: &View, species: SpeciesId) -> Range<u16> {
    own_part(view, &hosts(view, species))
}

/// Like [`slots`], but a nest of weight 0 takes no part, unless all have that weight.
pub(super) fn slots_unless_drained(view: &View, species: SpeciesId) -> Range<u16> {
    let (drained, others): (Vec<_>, Vec<_>) =
        hosts(view, species).into_iter().partition(|id| view.ring().weight(*id) == 0);
    own_part(view, if others.is_empty() { &drained } else { &others })
}

fn hosts(view: &View, species: SpeciesId) -> Vec<NestId> {
    let hosts = view.members().iter().filter(|member| {
        member.state == NestState::Up
            && member.profile.as_ref().is_some_and(|profile| profile.is_durable(species))
    });
    hosts.map(|member| member.id).collect()
}

fn own_part(view: &View, hosts: &[NestId]) -> Range<u16> {
    let Some(index) = hosts.iter().position(|id| *id == view.me()) else { return 0..0 };
    let start_of = |index: usize| (index * usize::from(SLOTS) / hosts.len()) as u16;
    start_of(index)..start_of(index + 1)
}
