//! Keeps out nests that would run durable birds without their store. `placement/plain_hosts.rs` has
//! the rule.
//!
//! A peer is judged once, when it introduces itself. If the flock has durable species, only a peer
//! that was admitted gets `Held`, without which it can't come up.

use std::time::Duration;

use crate::nest::Nest;
use crate::placement::plain_hosts::exclusion;
use crate::wire::{Card, Roster};
use crate::{Effect, NestId, NestState};

/// A peer counts as version 0.1.0 if no profile follows its card within this time. The card can come
/// first: when two nests dial each other, the greeting may be lost with the link that is closed, and
/// is repeated only after other frames have taken the new one.
const PROFILE_WITHIN: Duration = Duration::from_secs(2);

impl Nest {
    /// Judges the nest that published `card`, and excludes it if necessary. Returns whether the nest
    /// is admitted.
    pub(crate) fn admit(&mut self, card: &Card) -> bool {
        let (peer, now) = (card.id, self.io.now());
        if self.io.peers().admitted.contains(&peer) {
            return true;
        }
        // A nest that has been up in this flock is a member, or returns after a partition.
        let is_newcomer = self.registry.vector().seq(peer) == 0 && !self.io.peers().is_up(card);
        let judges = is_newcomer
            && self.io.state() != NestState::Joining
            && self.io.peers().has_durable_species();
        // A nest without the species doesn't know. The nests that run it judge the peer, too.
        let sleeps = |species| {
            let rules = self.io.me.hosting.rules(species);
            rules.idle_after.is_some() || rules.on_demand
        };
        if judges
            && let Some(why) =
                exclusion(&self.io.peers().hosts_up(), self.io.peers().host(card), sleeps)
        {
            if self.io.peers().profile_of(peer).is_none()
                && let Some(link) = self.io.peers_mut().links.get_mut(&peer)
                && let (_, since) =
                    &**link.unjudged.get_or_insert_with(|| Box::new((card.clone(), now)))
                && now < *since + PROFILE_WITHIN
            {
                return false;
            }
            self.io.emit(Effect::Exclude { peer, why });
            self.on_link_closed(peer);
            return false;
        }
        self.io.peers_mut().admitted.insert(peer);
        if self.io.peers().has_durable_species() {
            self.send_held(peer);
        }
        true
    }

    /// Takes up again the cards that came without a profile.
    pub(crate) fn judge_peers_without_profile(&mut self) {
        for peer in self.io.peers().linked().collect::<Vec<_>>() {
            let unjudged =
                self.io.peers_mut().links.get_mut(&peer).and_then(|link| link.unjudged.clone());
            let Some(unjudged) = unjudged else { continue };
            self.on_roster(peer, Roster { cards: vec![unjudged.0] });
            if self.io.peers().admitted.contains(&peer)
                && let Some(link) = self.io.peers_mut().links.get_mut(&peer)
            {
                link.unjudged = None;
            }
        }
    }

    /// Whether this joining nest must wait for `Held` until it has been admitted.
    pub(super) fn awaits_admission(&self, peer: NestId) -> bool {
        !self.io.peers().admitted.contains(&peer) && self.io.peers().has_durable_species()
    }
}
