//! Gossip of cards. A card is the metadata that a nest publishes: address, state, weight.
//!
//! A nest sends a change of its own card to all neighbours at once. Changed cards of other nests
//! are collected for a moment, and then passed on to a few neighbours (gossip). Heartbeats carry a
//! digest of all cards, so missing cards are noticed: if two digests differ, both nests send all
//! their cards.

use std::time::Duration;

use crate::NestId;
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::wire::{Card, Frame, Heartbeat, Roster};

/// The minimum time between two full exchanges of nest metadata with the same peer. Without it, two
/// nests whose metadata stays different would exchange it in a tight loop.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The burst allowance of the rate limit
/// [`Config::cards_per_second`](crate::Config::cards_per_second), so that a few nests that join
/// together needn't wait.
const BURST: Duration = Duration::from_millis(100);

impl Nest {
    /// Sends this nest's metadata to all linked peers if it has changed. Changed metadata of other
    /// nests is batched, and gossiped a little later.
    pub(crate) fn tell_news(&mut self) {
        if let Some(card) = self.roster.take_news_of(self.id) {
            let all: Vec<_> = self.connections.linked().collect();
            self.send_to_all(all, &Frame::Roster(Roster { cards: vec![card] }));
        }
        if self.roster.has_news() {
            self.timers.advance(Timer::Gossip, self.now + self.config.pass_cards_after);
        }
    }

    /// Gossips changed nest metadata to a few random peers, which takes far fewer frames than
    /// flooding.
    ///
    /// A peer doesn't get an update directly if it has no link to the nest that published it. So
    /// the receivers include a few such peers.
    pub(crate) fn pass_news_on(&mut self) {
        self.timers.stop(Timer::Gossip);
        let cards = self.roster.take_news();
        if cards.is_empty() {
            return;
        }
        let is_missed = |id: &NestId| cards.iter().any(|card| card.unlinked.contains(id));
        let (missed, others): (Vec<_>, Vec<_>) = self.connections.linked().partition(is_missed);
        let count = self.config.pass_cards_to;
        let mut to = self.some_of(missed, count);
        to.extend(self.some_of(others, count));
        self.send_to_all(to, &Frame::Roster(Roster { cards }));
    }

    /// Chooses up to `count` of these nests at random.
    pub(crate) fn some_of(&mut self, mut nests: Vec<NestId>, count: usize) -> Vec<NestId> {
        while nests.len() > count {
            nests.swap_remove(self.rng.below(nests.len() as u64) as usize);
        }
        nests
    }

    pub(crate) fn on_roster(&mut self, from: NestId, roster: Roster) {
        // In a peer's greeting, its own card follows its profile.
        let own = roster.cards.iter().find(|card| card.id == from);
        if own.is_some_and(|card| self.connections.is_linked(from) && !self.admit(card)) {
            return;
        }
        let mut of_lost = false;
        for card in roster.cards {
            // Never store received metadata that carries this nest's own name. React only if it
            // shows a newer incarnation, or says that this nest was declared dead.
            if card.name == self.me.name {
                let is_forgotten = card.id == self.id && card.left && !self.has_left();
                if card.id > self.id && self.is_rival(&card) {
                    self.give_way_to_rival(&card);
                } else if card.id > self.id || is_forgotten {
                    // This nest needs a new ID. Either a user declared it dead, or an earlier run
                    // of this nest had a greater ID. IDs contain a timestamp, so an earlier run has
                    // a greater ID if its clock was ahead.
                    self.on_outdated(card.id);
                }
                continue;
            }
            if card.id == self.id {
                // Another nest has generated the same random ID, so this nest needs a new one.
                self.on_outdated(card.id);
            }
            let id = card.id;
            let calls = self.is_called_by(id, card.rebalances);
            let is_new = self.roster.put(card);
            if is_new && calls {
                self.on_called();
            }
            self.membership.changed |= is_new;
            of_lost |= is_new && self.registry.vector().is_retired(id);
        }
        if of_lost {
            self.forget_lost_cards();
        }
    }

    /// Drops the metadata of dead nests that have been pruned from the version vector. Of the nests
    /// that disappeared without leaving, the newest `Config::lost_nests` are kept. All nests use
    /// this rule, so they drop the same entries.
    pub(crate) fn forget_lost_cards(&mut self) {
        let (vector, alive, links) = (self.registry.vector(), self.swim.alive(), &self.connections);
        // A live nest may have been pruned by mistake. Keep its metadata until that nest notices
        // the mistake and rejoins.
        let is_lost = |id| vector.is_retired(id) && !alive.contains(&id) && !links.is_linked(id);
        self.roster.forget_lost(self.config.lost_nests, is_lost);
    }

    /// Sends a newly linked peer this nest's protocol features, its metadata, and a digest of all
    /// nests' metadata.
    pub(crate) fn greet(&mut self, id: NestId) {
        // Send the features before the metadata. Otherwise the peer would add this nest to its view
        // without features.
        self.send_features(id);
        let mine = self.roster.card(self.id).cloned();
        self.send(id, &Frame::Roster(Roster { cards: mine.into_iter().collect() }));
        let beat = self.heartbeat_frame();
        self.send(id, &beat);
    }

    pub(crate) const fn heartbeat_frame(&self) -> Frame {
        Frame::Heartbeat(Heartbeat { cards: self.roster.digest() })
    }

    pub(crate) fn on_heartbeat(&mut self, from: NestId, heartbeat: Heartbeat) {
        let differs = heartbeat.cards != self.roster.digest();
        let Some(link) = self.connections.link_mut(from).filter(|_| differs) else { return };
        let (now, free_at) = (self.now, self.membership.cards_free_at);
        // Skip the full metadata exchange if it would exceed a rate limit. A later heartbeat
        // triggers it again, unless gossip has delivered the missing entries by then, as it usually
        // does.
        if link.cards_at.is_some_and(|at| now < at + AGAIN_AFTER) || now + BURST < free_at {
            return;
        }
        link.cards_at = Some(now);
        let cards: Vec<Card> = self.roster.cards().cloned().collect();
        let each = Duration::from_secs(1) / self.config.cards_per_second.max(1);
        self.membership.cards_free_at = free_at.max(now) + each * cards.len() as u32;
        self.send(from, &Frame::Roster(Roster { cards }));
        let beat = self.heartbeat_frame();
        self.send(from, &beat);
    }
}
