//! Gossip of cards. A card is the metadata that a nest publishes: address, state, weight
//! and profile.
//!
//! A nest sends a change of its own card to all neighbours at once. Changed cards of other nests
//! are collected for a moment, and then passed on to a few neighbours (gossip). `card_requests.rs` fetches
//! the cards that gossip has missed.

use crate::collections::nest_map::without;
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::membership::rebalance::Balance;
use crate::wire::{Card, Frame, Roster};
use crate::{Answer, NestId, NestName, ReqId};

#[derive(Debug, Default)]
pub(crate) struct Gossip {
    card_version: u64,
    /// Members without a link to this nest at the last check, sorted.
    unlinked: Vec<NestId>,
}

impl Gossip {
    /// Sends this nest's metadata to all linked peers if it has changed. Changed metadata of other
    /// nests is batched, and gossiped a little later.
    pub(crate) fn send_news(io: &mut Io) {
        let me = io.id();
        if let Some(card) = io.peers_mut().roster.take_news_of(me) {
            let all: Vec<_> = io.peers().linked().collect();
            io.send_to_all(all, &Frame::Roster(Roster { cards: vec![card] }));
        }
        if io.peers().roster.has_news() {
            io.timers.advance(Timer::Gossip, io.now() + io.config.pass_cards_after);
        }
    }

    /// Gossips changed nest metadata to a few random peers, which takes far fewer frames than
    /// flooding.
    ///
    /// A peer doesn't get an update directly if it has no link to the nest that published it. So
    /// the receivers include a few such peers.
    pub(crate) fn pass_news_on(io: &mut Io) {
        io.timers.stop(Timer::Gossip);
        let cards = io.peers_mut().roster.take_news();
        if cards.is_empty() {
            return;
        }
        let is_missed = |id: &NestId| cards.iter().any(|card| card.unlinked.contains(id));
        let (missed, others): (Vec<_>, Vec<_>) = io.peers().linked().partition(is_missed);
        let count = io.config.pass_cards_to;
        let mut to = io.some_of(missed, count);
        to.extend(io.some_of(others, count));
        io.send_to_all(to, &Frame::Roster(Roster { cards }));
    }

    /// Publishes a new version of this nest's metadata.
    pub(crate) fn write_card(&mut self, io: &mut Io, balance: &Balance) {
        let card = io.peers().roster.card(io.id());
        let unlinked = card.map(|card| card.unlinked.clone()).unwrap_or_default();
        self.write_card_with(io, balance, unlinked);
    }

    fn write_card_with(&mut self, io: &mut Io, balance: &Balance, unlinked: Vec<NestId>) {
        self.card_version += 1;
        let (weight, due, rebalances) = balance.on_card();
        let (weight, due, unreached) =
            if io.peers().is_unreached { (0, 0, weight.max(due)) } else { (weight, due, 0) };
        let card = Card {
            id: io.id(),
            name: io.me.name.clone(),
            address: io.me.address.as_str().into(),
            state: io.state(),
            weight,
            unlinked,
            undialable: io.peers().undialable(),
            unreached,
            left: io.peers().has_left,
            renewed: io.peers().is_renewed,
            suffrage: io.peers().suffrage,
            due,
            rebalances,
            profile: io.peers().profile.clone(),
            version: self.card_version,
        };
        io.peers_mut().roster.put(card);
        io.peers_mut().note_change();
    }

    /// Publishes the list of members to which this nest has no link. Peers then don't choose this
    /// nest as a relay to those members.
    ///
    /// A member is listed only if its link is missing at two checks in a row, which leaves time to
    /// dial it. Without this delay, nests that join together would each list nearly all the others
    /// at first.
    pub(crate) fn note_unlinked(&mut self, io: &mut Io, balance: &Balance) {
        let alive = io.peers().alive().iter().copied();
        let known = |id: &NestId| io.peers().roster.card(*id).is_some();
        let missing: Vec<NestId> = without(alive, io.peers().linked()).filter(known).collect();
        let before = std::mem::replace(&mut self.unlinked, missing.clone());
        let unlinked: Vec<NestId> = missing.into_iter().filter(|id| before.contains(id)).collect();
        if io.peers().roster.card(io.id()).is_some_and(|card| card.unlinked != unlinked) {
            self.write_card_with(io, balance, unlinked);
        }
    }

    /// Handles a user's request to declare a nest permanently dead. The majority is then computed
    /// without that nest.
    pub(crate) fn declare_gone(io: &mut Io, req: ReqId, name: &NestName) {
        let card = io.peers().roster.named(name).cloned();
        let is_here = |id| id == io.id() || io.peers().alive().contains(&id);
        let answer = match card {
            None => Answer::NoSuchNest,
            Some(card) if !card.left && is_here(card.id) => Answer::NestAlive,
            Some(mut card) => {
                if !card.left {
                    // Mark the nest as having left, in its gossiped metadata. If the nest is alive
                    // after all, it receives the update and rejoins.
                    card.left = true;
                    card.version = card.version.saturating_add(Card::VERSION_LEAP);
                    io.peers_mut().roster.put(card);
                    io.peers_mut().note_change();
                }
                Answer::Forgotten
            }
        };
        io.answer(req, answer);
    }
}
