//! Keeps out nests that would run durable birds without their store. `placement/plain_hosts.rs` has
//! the rule.
//!
//! A peer is judged once, when it introduces itself. If the flock has durable species, only a peer
//! that was admitted gets `Held`, without which it can't come up.

use std::time::Duration;

use crate::nest::Nest;
use crate::placement::plain_hosts::{Host, exclusion, ignores_needs};
use crate::wire::{Card, Roster};
use crate::{Effect, Exclusion, NestId, NestState, SpeciesId};

/// A peer counts as version 0.1.0 if no profile follows its card within this time. The card can come
/// first: when two nests dial each other, the greeting may be lost with the link that is closed, and
/// is repeated only after other frames have taken the new one.
const PROFILE_WITHIN: Duration = Duration::from_secs(2);

impl Nest {
    /// Judges the nest that published `card`, and excludes it if necessary. Returns whether the nest
    /// is admitted.
    pub(crate) fn admit(&mut self, card: &Card) -> bool {
        let peer = card.id;
        if self.membership.admitted.contains(&peer) {
            return true;
        }
        // A nest that has been up in this flock is a member, or returns after a partition.
        let is_newcomer = self.registry.vector().seq(peer) == 0 && !self.is_up(card);
        let judges = is_newcomer && self.state != NestState::Joining && self.has_durable_species();
        // A nest without the species doesn't know. The nests that run it judge the peer, too.
        let sleeps = |species| {
            let rules = self.me.hosting.rules(species);
            rules.idle_after.is_some() || rules.on_demand
        };
        if judges && let Some(why) = exclusion(&self.hosts_up(), self.host(card), sleeps) {
            if self.profile_of(peer).is_none()
                && let Some(link) = self.connections.link_mut(peer)
                && let (_, since) =
                    &**link.unjudged.get_or_insert_with(|| Box::new((card.clone(), self.now)))
                && self.now < *since + PROFILE_WITHIN
            {
                return false;
            }
            self.out.push(Effect::Exclude { peer, why });
            self.on_link_closed(peer);
            return false;
        }
        self.membership.admitted.insert(peer);
        if self.has_durable_species() {
            self.send_held(peer);
        }
        true
    }

    /// Takes up again the cards that came without a profile.
    pub(crate) fn judge_peers_without_profile(&mut self) {
        for peer in self.connections.linked().collect::<Vec<_>>() {
            let unjudged = self.connections.link_mut(peer).and_then(|link| link.unjudged.clone());
            let Some(unjudged) = unjudged else { continue };
            self.on_roster(peer, Roster { cards: vec![unjudged.0] });
            if self.membership.admitted.contains(&peer)
                && let Some(link) = self.connections.link_mut(peer)
            {
                link.unjudged = None;
            }
        }
    }

    /// Whether this joining nest must wait for `Held` until it has been admitted.
    pub(super) fn awaits_admission(&self, peer: NestId) -> bool {
        !self.membership.admitted.contains(&peer) && self.has_durable_species()
    }

    /// Why this nest must not bring its durable species into the flock, if it must not. The
    /// members can't object, because they may all be older.
    pub(super) fn own_exclusion(&self) -> Option<Exclusion> {
        let durable = &self.membership.profile.as_ref()?.durable;
        let ignored = |&species: &SpeciesId| ignores_needs(self.hosts_up().into_iter(), species);
        durable.iter().any(ignored).then_some(Exclusion::MixedReleases)
    }

    /// The peers that may run this species without a store. Admitted joining nests count, too.
    pub(crate) fn plain_hosts(&self, species: SpeciesId) -> impl Iterator<Item = NestId> {
        let is_in = |card: &&Card| {
            self.is_up(card) || (!card.left && self.membership.admitted.contains(&card.id))
        };
        let cards = self.roster.cards().filter(is_in);
        cards.filter(move |card| self.host(card).is_plain(species)).map(|card| card.id)
    }

    /// Whether a peer may run one of this nest's durable species without a store.
    pub(crate) fn has_plain_hosts(&self) -> bool {
        let mut durable = self.membership.profile.iter().flat_map(|it| &it.durable);
        durable.any(|&species| self.plain_hosts(species).next().is_some())
    }

    fn has_durable_species(&self) -> bool {
        let mut profiles = self.membership.profile.iter().chain(self.membership.profiles.values());
        // A nest without a profile imitates version 0.1.0, which judges nobody.
        self.membership.profile.is_some() && profiles.any(|it| !it.durable.is_empty())
    }

    fn hosts_up(&self) -> Vec<Host<'_>> {
        self.roster.cards().filter(|card| self.is_up(card)).map(|card| self.host(card)).collect()
    }

    /// Reads the card and not the view, which shows a nest as joining for a while after it is up.
    fn is_up(&self, card: &Card) -> bool {
        let is_alive = card.id == self.id || self.swim.alive().contains(&card.id);
        is_alive && card.state != NestState::Joining && !card.left
    }

    fn host(&self, card: &Card) -> Host<'_> {
        let profile = self.profile_of(card.id).map(|it| &**it);
        Host { profile, has_weight: card.weight > 0 || card.due > 0 }
    }
}
