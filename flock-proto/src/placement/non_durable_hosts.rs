//! Which nests may join a flock that has durable species.
//!
//! A non-durable host of a species runs it without a store: its build is from before the species
//! became durable. While a flock has a non-durable host, all durable birds of the species stay in
//! the registry, and their records keep them on durable hosts. Afterwards sleeping birds have no
//! record, and a non-durable host would start them anew. So it is refused from then on.
//!
//! One exception lets an older tool, which has the species only to call its birds, go on working: a
//! non-durable host without a weight may join if the species' birds never sleep. All of them then
//! have records, which keep them off that nest even if it gets a weight later.
//!
//! A nest of version 0.1.0 sends no profile. If it has a weight, it counts as a non-durable host of
//! every species. It also makes all nests ignore what records need. It can't run a durable bird
//! itself, because it can't decode the record's arguments, but a non-durable host of version 0.1.1
//! would. So those two are never admitted together.

use std::collections::BTreeSet;

use crate::{Exclusion, Profile, SpeciesId};

/// What a nest may run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Host<'a> {
    /// `None` for a nest of version 0.1.0.
    pub(crate) profile: Option<&'a Profile>,
    /// Whether the nest is on the hash ring, or will be after a rebalance.
    pub(crate) has_weight: bool,
}

impl Host<'_> {
    /// Whether the nest may run this species without a store. If its species are known, its weight
    /// doesn't matter, because the weight may change.
    pub(crate) fn is_non_durable(self, species: SpeciesId) -> bool {
        self.profile.map_or(self.has_weight, |profile| profile.is_non_durable(species))
    }
}

/// Returns why a flock whose `members` are up must refuse `newcomer`, if it must. `sleeps`
/// says whether birds of a species may exist without a record.
pub(crate) fn exclusion(
    members: &[Host<'_>],
    newcomer: Host<'_>,
    sleeps: impl Fn(SpeciesId) -> bool,
) -> Option<Exclusion> {
    let profiles = members.iter().filter_map(|host| host.profile);
    let durable: BTreeSet<SpeciesId> =
        profiles.flat_map(|profile| &profile.durable).copied().collect();
    durable.into_iter().find_map(|species| {
        let is_a_risk =
            newcomer.is_non_durable(species) && (newcomer.has_weight || sleeps(species));
        if is_a_risk && !members.iter().any(|host| host.is_non_durable(species)) {
            let is_old = newcomer.profile.is_none();
            return Some(if is_old {
                Exclusion::OldHost
            } else {
                Exclusion::NonDurableHost(species)
            });
        }
        let all = members.iter().copied().chain([newcomer]);
        let adds_to_it = newcomer.profile.is_none() || newcomer.is_non_durable(species);
        (adds_to_it && ignores_needs(all, species)).then_some(Exclusion::MixedReleases)
    })
}

/// Whether one of these nests would run a bird of this species although its record needs a store.
pub(crate) fn ignores_needs<'a>(
    mut hosts: impl Iterator<Item = Host<'a>> + Clone,
    species: SpeciesId,
) -> bool {
    hosts.clone().any(|host| host.profile.is_none())
        && hosts.any(|host| host.profile.is_some_and(|profile| profile.is_non_durable(species)))
}
