//! Which peers run a durable species without a store. `placement/non_durable_hosts.rs` has the
//! rule.

use crate::nest::io::peers::Peers;
use crate::placement::non_durable_hosts::{Host, ignores_needs};
use crate::wire::Card;
use crate::{Exclusion, NestId, NestState, SpeciesId};

impl Peers {
    /// The peers that may run this species without a store. Admitted joining nests count, too.
    pub(crate) fn non_durable_hosts(&self, species: SpeciesId) -> impl Iterator<Item = NestId> {
        let is_in =
            |card: &&Card| self.is_up(card) || (!card.left && self.admitted.contains(&card.id));
        let cards = self.roster.cards().filter(is_in);
        cards.filter(move |card| self.host(card).is_non_durable(species)).map(|card| card.id)
    }

    /// Whether a peer may run one of this nest's durable species without a store.
    pub(crate) fn has_non_durable_hosts(&self) -> bool {
        let mut durable = self.profile.iter().flat_map(|profile| &profile.durable);
        durable.any(|&species| self.non_durable_hosts(species).next().is_some())
    }

    pub(crate) fn has_durable_species(&self) -> bool {
        let mut profiles = self.profile.iter().chain(self.profiles.values());
        // A nest without a profile imitates version 0.1.0, which has no admission check.
        self.profile.is_some() && profiles.any(|profile| !profile.durable.is_empty())
    }

    /// Why this nest must not bring its durable species into the flock, if it must not. The
    /// members can't object, because they may all be older.
    pub(crate) fn own_exclusion(&self) -> Option<Exclusion> {
        let durable = &self.profile.as_ref()?.durable;
        let ignored = |&species: &SpeciesId| ignores_needs(self.hosts_up().into_iter(), species);
        durable.iter().any(ignored).then_some(Exclusion::MixedReleases)
    }

    pub(crate) fn hosts_up(&self) -> Vec<Host<'_>> {
        self.roster.cards().filter(|card| self.is_up(card)).map(|card| self.host(card)).collect()
    }

    /// Reads the card and not the view, which shows a nest as joining for a while after it is up.
    pub(crate) fn is_up(&self, card: &Card) -> bool {
        let is_alive = card.id == self.id || self.alive().contains(&card.id);
        is_alive && card.state != NestState::Joining && !card.left
    }

    pub(crate) fn host(&self, card: &Card) -> Host<'_> {
        let profile = self.profile_of(card.id).map(|profile| &**profile);
        Host { profile, has_weight: card.weight > 0 || card.due > 0 }
    }
}
