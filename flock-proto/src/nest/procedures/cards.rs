//! Handles what peers say about themselves, and users' requests that change this nest's card.

use std::sync::Arc;

use crate::nest::Nest;
use crate::nest::membership::admission::{Verdict, judge};
use crate::nest::membership::names::Names;
use crate::nest::membership::withholding;
use crate::wire::{Card, Roster};
use crate::{Answer, Effect, Member, NestId, NestState, Profile, ReqId, SpeciesId};

impl Nest {
    pub(crate) fn on_roster(&mut self, from: NestId, roster: Roster) {
        // In a peer's greeting, its own card follows its profile.
        let own = roster.cards.iter().find(|card| card.id == from);
        if own.is_some_and(|card| self.io.peers().is_linked(from) && !self.admit(card)) {
            return;
        }
        if let Some(card) = own {
            Names::on_own_card(&mut self.io, card);
        }
        let mut of_lost = false;
        for card in roster.cards {
            // Never store received metadata that carries this nest's own name. React only if it
            // shows a newer incarnation, or says that this nest was declared dead.
            if card.name == self.io.me.name {
                let is_forgotten =
                    card.id == self.io.id() && card.left && !self.io.peers().has_left;
                if Names::must_yield_to(&self.io, &card) {
                    // Let the rival join first, and try again later.
                    self.seeds.wait_for_name(&mut self.io);
                    self.on_outdated(card.id);
                } else if card.id > self.io.id() || is_forgotten {
                    // This nest needs a new ID. Either a user declared it dead, or an earlier run
                    // of this nest had a greater ID. IDs contain a timestamp, so an earlier run has
                    // a greater ID if its clock was ahead.
                    self.on_outdated(card.id);
                }
                continue;
            }
            if card.id == self.io.id() {
                // Another nest has generated the same random ID, so this nest needs a new one.
                self.on_outdated(card.id);
            }
            let id = card.id;
            let requests_rebalance =
                self.balance.is_rebalance_requested_by(self.io.peers(), id, card.rebalances);
            let is_new = self.io.peers_mut().roster.put(card);
            if is_new {
                self.names.on_new_card(&self.io, id);
            }
            if is_new && requests_rebalance {
                self.balance.on_rebalance_requested(&mut self.io);
            }
            self.io.peers_mut().changed |= is_new;
            of_lost |= is_new && self.birds.registry().vector().is_retired(id);
        }
        if of_lost {
            self.forget_lost_cards();
        }
    }

    pub(crate) fn on_profile(&mut self, from: NestId, profile: Profile) {
        let is_linked = self.io.peers().is_linked(from);
        let is_new =
            self.io.peers().profile_of(from).is_none_or(|known| known.version < profile.version);
        if is_new && (is_linked || self.io.view().member(from).is_some()) {
            self.io.peers_mut().profiles.insert(from, Arc::new(profile));
            self.io.peers_mut().note_change();
            if !is_linked {
                // Introduce this nest again. The peer may have dropped the first copy, because
                // nests drop features and profiles from senders that they don't know yet.
                self.io.send_features(from);
            }
        }
        // A linked peer is judged when its card arrives. A relayed one sends no greeting.
        if let Some(card) = self.io.peers().roster.card(from).filter(|_| !is_linked).cloned()
            && self.io.view().member(from).is_some()
        {
            self.admit(&card);
        }
    }

    /// Handles a user's request to rebalance, which makes all waiting nests enter the hash ring.
    /// The request is published in this nest's metadata, because gossip also reaches nests that
    /// have no link to this one.
    pub(crate) fn on_rebalance(&mut self, req: ReqId) {
        if self.io.peers().is_leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        let waits = |m: &&Member| m.state == NestState::Up && m.due > 0;
        let waiting =
            self.io.view().members().iter().filter(waits).map(|m| m.name.clone()).collect();
        self.balance.request_rebalance(&mut self.io);
        self.gossip.write_card(&mut self.io, &self.balance);
        self.io.answer(req, Answer::Rebalancing { waiting });
    }

    /// Handles a user's request to change this nest's weight.
    pub(crate) fn on_weigh(&mut self, req: ReqId, weight: u32) {
        if self.io.peers().is_leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        self.balance.set_weight(weight);
        self.gossip.write_card(&mut self.io, &self.balance);
        self.io.answer(req, Answer::Weighed);
    }

    pub(crate) fn on_withhold(&mut self, species: Vec<SpeciesId>) {
        withholding::withhold(&mut self.io, species.into_iter().collect());
    }

    /// Judges the nest that published `card`, and excludes it if necessary. Returns whether the
    /// nest is admitted.
    pub(crate) fn admit(&mut self, card: &Card) -> bool {
        let peer = card.id;
        if self.io.peers().admitted.contains(&peer) {
            return true;
        }
        match judge(&mut self.io, self.birds.registry(), card) {
            Verdict::Open => false,
            Verdict::Excluded(why) => {
                self.io.emit(Effect::Exclude { peer, why });
                self.on_link_closed(peer);
                false
            }
            Verdict::Admitted => {
                if self.io.peers().has_durable_species() {
                    self.send_held(peer);
                }
                true
            }
        }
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
}
