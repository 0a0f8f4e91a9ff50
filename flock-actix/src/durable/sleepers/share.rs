//! Divides the shards of the store among the nests, each of which wakes the sleeping birds in its share.

use std::ops::Range;

use flock_proto::{NestId, NestState, SpeciesId, View};

use crate::store::SLOTS;

/// Returns the shards in which this nest wakes the birds of a species. The nests on which the species is durable take
/// equal parts, in the order of their ids.
///
/// A wake-up is an ordinary call, so the nest that makes it need not be the one that runs the bird. It does no harm
/// if two nests take the same shard while their member lists differ.
pub(super) fn shards(view: &View, species: SpeciesId) -> Range<u16> {
    own_part(view, &hosts(view, species))
}

/// Like [`shards`], but a nest of weight 0 takes no part, unless all have that weight.
pub(super) fn shards_unless_drained(view: &View, species: SpeciesId) -> Range<u16> {
    let (drained, others): (Vec<_>, Vec<_>) =
        hosts(view, species).into_iter().partition(|id| view.ring().weight(*id) == 0);
    own_part(view, if others.is_empty() { &drained } else { &others })
}

fn hosts(view: &View, species: SpeciesId) -> Vec<NestId> {
    let hosts = view
        .members()
        .iter()
        .filter(|member| member.state == NestState::Up && member.profile.is_durable(species));
    hosts.map(|member| member.id).collect()
}

fn own_part(view: &View, hosts: &[NestId]) -> Range<u16> {
    let Some(index) = hosts.iter().position(|id| *id == view.me()) else { return 0..0 };
    let start_of = |index: usize| (index * usize::from(SLOTS) / hosts.len()) as u16;
    start_of(index)..start_of(index + 1)
}
