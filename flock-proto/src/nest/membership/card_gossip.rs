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
        let me = self.io.id();
        if let Some(card) = self.io.peers_mut().roster.take_news_of(me) {
            let all: Vec<_> = self.io.peers().linked().collect();
            self.io.send_to_all(all, &Frame::Roster(Roster { cards: vec![card] }));
        }
        if self.io.peers().roster.has_news() {
            self.io.timers.advance(Timer::Gossip, self.io.now() + self.io.config.pass_cards_after);
        }
    }

    /// Gossips changed nest metadata to a few random peers, which takes far fewer frames than
    /// flooding.
    ///
    /// A peer doesn't get an update directly if it has no link to the nest that published it. So
    /// the receivers include a few such peers.
    pub(crate) fn pass_news_on(&mut self) {
        self.io.timers.stop(Timer::Gossip);
        let cards = self.io.peers_mut().roster.take_news();
        if cards.is_empty() {
            return;
        }
        let is_missed = |id: &NestId| cards.iter().any(|card| card.unlinked.contains(id));
        let (missed, others): (Vec<_>, Vec<_>) = self.io.peers().linked().partition(is_missed);
        let count = self.io.config.pass_cards_to;
        let mut to = self.io.some_of(missed, count);
        to.extend(self.io.some_of(others, count));
        self.io.send_to_all(to, &Frame::Roster(Roster { cards }));
    }

    pub(crate) fn on_roster(&mut self, from: NestId, roster: Roster) {
        // In a peer's greeting, its own card follows its profile.
        let own = roster.cards.iter().find(|card| card.id == from);
        if own.is_some_and(|card| self.io.peers().is_linked(from) && !self.admit(card)) {
            return;
        }
        let mut of_lost = false;
        for card in roster.cards {
            // Never store received metadata that carries this nest's own name. React only if it
            // shows a newer incarnation, or says that this nest was declared dead.
            if card.name == self.io.me.name {
                let is_forgotten =
                    card.id == self.io.id() && card.left && !self.io.peers().has_left;
                if card.id > self.io.id() && self.is_rival(&card) {
                    self.give_way_to_rival(&card);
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
            let calls = self.is_called_by(id, card.rebalances);
            let is_new = self.io.peers_mut().roster.put(card);
            if is_new && calls {
                self.on_called();
            }
            self.io.peers_mut().changed |= is_new;
            of_lost |= is_new && self.registry.vector().is_retired(id);
        }
        if of_lost {
            let kept = self.io.config.lost_nests;
            self.io.peers_mut().forget_lost_cards(self.registry.vector(), kept);
        }
    }

    pub(crate) fn on_heartbeat(&mut self, from: NestId, heartbeat: Heartbeat) {
        let (now, free_at) = (self.io.now(), self.membership.cards_free_at);
        let differs = heartbeat.cards != self.io.peers().roster.digest();
        let Some(link) = self.io.peers_mut().links.get_mut(&from).filter(|_| differs) else {
            return;
        };

        // Skip the full metadata exchange if it would exceed a rate limit. A later heartbeat
        // triggers it again, unless gossip has delivered the missing entries by then, as it usually
        // does.
        if link.cards_at.is_some_and(|at| now < at + AGAIN_AFTER) || now + BURST < free_at {
            return;
        }
        link.cards_at = Some(now);
        let cards: Vec<Card> = self.io.peers().roster.cards().cloned().collect();
        let each = Duration::from_secs(1) / self.io.config.cards_per_second.max(1);
        self.membership.cards_free_at = free_at.max(now) + each * cards.len() as u32;
        self.io.send(from, &Frame::Roster(Roster { cards }));
        let beat = self.io.heartbeat_frame();
        self.io.send(from, &beat);
    }
}
