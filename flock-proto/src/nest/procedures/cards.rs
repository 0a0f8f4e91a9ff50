//! Handles what peers say about themselves, and users' requests that change this nest's card.

use crate::nest::Nest;

use crate::nest::membership::names::Names;
use crate::nest::membership::withholding;
use crate::wire::Roster;
use crate::{Answer, Member, NestId, NestState, ReqId, SpeciesId};

impl Nest {
    pub(crate) fn on_roster(&mut self, from: NestId, roster: Roster) {
        let own = roster.cards.iter().find(|card| card.id == from);
        if own.is_some_and(|card| self.io.peers().is_linked(from) && !self.admit(card)) {
            return self.on_link_closed(from);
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
                self.balance.on_rebalance_requested(&self.io);
            }
            self.io.peers_mut().changed |= is_new;
            of_lost |= is_new && self.birds.registry().vector().is_retired(id);
        }
        if of_lost {
            self.forget_lost_cards();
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
        self.balance.request_rebalance(&self.io);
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
        if withholding::withhold(&mut self.io, species.into_iter().collect()) {
            self.publish_profile();
        }
    }
}
