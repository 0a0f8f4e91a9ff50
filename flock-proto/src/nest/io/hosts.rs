//! Which peers run a durable species without a store. `placement/non_durable_hosts.rs` has the
//! rule.

use crate::nest::io::peers::Peers;
use crate::wire::Card;
use crate::{NestId, NestState, Profile, SpeciesId};

impl Peers {
    /// The peers that may run this species without a store. Admitted joining nests count, too.
    pub(crate) fn non_durable_hosts(&self, species: SpeciesId) -> impl Iterator<Item = NestId> {
        let is_in =
            |card: &&Card| self.is_up(card) || (!card.left && self.admitted.contains(&card.id));
        let cards = self.roster.cards().filter(is_in);
        cards.filter(move |card| card.profile.is_non_durable(species)).map(|card| card.id)
    }

    /// Whether a peer may run one of this nest's durable species without a store.
    pub(crate) fn has_non_durable_hosts(&self) -> bool {
        let mut durable = self.profile.durable.iter();
        durable.any(|&species| self.non_durable_hosts(species).next().is_some())
    }

    /// Whether this nest, a member or a linked peer has a durable species.
    pub(crate) fn has_durable_species(&self) -> bool {
        let is_durable = |card: &Card| !card.profile.durable.is_empty() && self.is_present(card.id);
        !self.profile.durable.is_empty() || self.roster.cards().any(is_durable)
    }

    pub(crate) fn hosts_up(&self) -> Vec<&Profile> {
        self.roster.cards().filter(|card| self.is_up(card)).map(|card| &*card.profile).collect()
    }

    /// Reads the card and not the view, which shows a nest as joining for a while after it is up.
    pub(crate) fn is_up(&self, card: &Card) -> bool {
        let is_alive = card.id == self.id || self.alive().contains(&card.id);
        is_alive && card.state != NestState::Joining && !card.left
    }
}
