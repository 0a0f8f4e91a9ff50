//! Which nests may join a flock that has durable species.
//!
//! A non-durable host of a species runs it without a store: its build is from before the species
//! became durable. While a flock has a non-durable host, all durable birds of the species stay in
//! the registry, and their records keep them on durable hosts. Afterwards sleeping birds have no
//! record, and a non-durable host would start them anew. So it is refused from then on.
//!
//! One exception lets a tool of an earlier build, which has the species only to call its birds, go on working: a
//! non-durable host without a weight may join if the species' birds never sleep. All of them then
//! have records, which keep them off that nest even if it gets a weight later.

use std::collections::BTreeSet;

use crate::{Exclusion, Profile, SpeciesId};

/// Returns why a flock whose `members` are up must refuse `newcomer`, if it must. `has_weight` says
/// whether the newcomer is on the hash ring, or will be after a rebalance. `sleeps` says whether birds
/// of a species may exist without a record.
pub(crate) fn exclusion(
    members: &[&Profile],
    newcomer: &Profile,
    has_weight: bool,
    sleeps: impl Fn(SpeciesId) -> bool,
) -> Option<Exclusion> {
    let durable: BTreeSet<SpeciesId> =
        members.iter().flat_map(|profile| &profile.durable).copied().collect();
    let is_at_risk = |&species: &SpeciesId| {
        newcomer.is_non_durable(species)
            && (has_weight || sleeps(species))
            && !members.iter().any(|member| member.is_non_durable(species))
    };
    durable.into_iter().find(is_at_risk).map(Exclusion)
}
