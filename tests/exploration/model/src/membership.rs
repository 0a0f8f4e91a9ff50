//! Which nests know each other and see each other as alive, and when a nest may join or leave.
//!
//! How nests learn about each other (SWIM, gossip, heartbeats) isn't part of this model. A nest may
//! learn a fact at any moment, and learns every fact sooner or later.

use std::rc::Rc;

use crate::rules::Rule;
use crate::state::{Card, Cut, Handover, Id, JoinConfirmation, NESTS, Nest, Set};
use crate::step::Step;

impl Step<'_> {
    /// A nest starts, and connects to a nest that is up.
    pub(crate) fn join(&mut self, me: Id, contact: Id) {
        self.world.budget.joins -= 1;
        let card = self.nest(contact).card(contact);
        let nest = self.nest_mut(me);
        nest.cards[me] = Card::Joining;
        nest.cards[contact] = card;
        nest.alive = [me, contact].into_iter().collect();
        self.learn_card(contact, me, Card::Joining);
        self.round(me);
    }

    pub(crate) fn learn_card(&mut self, me: Id, other: Id, card: Card) {
        let nest = self.nest_mut(me);
        nest.cards[other] = card;
        nest.alive.insert(other);
        self.round(me);
    }

    /// Whether a nest may confirm that it has added a joining nest to its view.
    pub(crate) fn may_hold(&self, me: Id, joiner: Id) -> bool {
        let (nest, joining) = (self.nest(me), self.nest(joiner));
        let sees = nest.alive.has(joiner) && nest.cards[joiner] == Card::Joining;
        sees && nest.card(me) >= Card::Up
            && joining.card(joiner) == Card::Joining
            && joining.held[me].is_none()
    }

    /// The nest `me` confirms that it has added a joining nest to its view. It also tells the
    /// joining nest which nests it sees as up, and which registry operations it knows.
    pub(crate) fn hold(&mut self, me: Id, joiner: Id) {
        let nest = self.nest(me);
        let (ups, known, card) = (nest.view.ups(), nest.known, nest.card(me));
        let joining = self.nest_mut(joiner);
        joining.held[me] = Some(JoinConfirmation { ups, known });
        // Real nests exchange their membership states before a member confirms a join.
        joining.cards[me] = card;
        joining.alive.insert(me);
        self.round(joiner);
    }

    /// Rule 5: whether a joining nest may become a full member. Every member must confirm that the
    /// joining nest is in its view, even members known only through other nests. The joining nest
    /// must also have those members' registry operations.
    pub(crate) fn may_come_up(&self, me: Id) -> bool {
        let nest = self.nest(me);
        if nest.card(me) != Card::Joining {
            return false;
        }
        let known = |card: Card| -> Set {
            (0..NESTS)
                .filter(|&id| id != me && nest.alive.has(id) && nest.cards[id] == card)
                .collect()
        };
        let ups = known(Card::Up);
        let mut asked = Set::default();
        if self.follows(Rule::JoinerHeld) {
            asked.0 |= if ups.is_empty() { known(Card::Leaving).0 } else { ups.0 };
        }
        if self.follows(Rule::JoinerHeldByAll) {
            let there = |&id: &Id| {
                id != me && self.world.nests[id].card(id) == Card::Up && self.world.is_running(id)
            };
            asked.0 |= nest
                .held
                .iter()
                .flatten()
                .flat_map(|held| held.ups.iter())
                .filter(there)
                .collect::<Set>()
                .0;
        }
        let earlier = ups.is_empty() && known(Card::Joining).iter().any(|id| id < me);
        let knows = |held: &JoinConfirmation| held.known & !nest.known == 0;
        let knows = nest.held.iter().flatten().all(knows) || !self.follows(Rule::JoinerKnows);
        asked.iter().all(|id| nest.held[id].is_some()) && knows && !earlier
    }

    /// A joining nest becomes a full member.
    pub(crate) fn come_up(&mut self, me: Id) {
        let nest = self.nest_mut(me);
        nest.cards[me] = Card::Up;
        nest.held = Default::default();
        self.round(me);
        let alone = self.nest(me).view.others(me).is_empty();
        let others = self.running().any(|id| id != me && self.seals(id));
        // If the joining nest has lost its only contact, it forms a flock by itself until it meets
        // the other nests, as after a partition.
        self.world.apart |= alone && others;
    }

    pub(crate) fn leave(&mut self, me: Id) {
        self.world.budget.leaves -= 1;
        self.nest_mut(me).cards[me] = Card::Leaving;
        self.round(me);
    }

    /// Rule 5: whether a leaving nest may disappear. All of these must hold:
    ///
    /// - It has nothing left to hand over or to answer.
    /// - Every other nest has all the registry operations that the leaving nest has.
    /// - Every other nest has confirmed the leaving nest's current view.
    pub(crate) fn may_leave(&self, me: Id) -> bool {
        let nest = self.nest(me);
        if nest.card(me) != Card::Leaving {
            return false;
        }
        let joining = |id: Id| nest.alive.has(id) && nest.cards[id] == Card::Joining;
        if (0..NESTS).any(joining) {
            return false;
        }
        let others = nest.view.others(me);
        if nest.view.ups().is_empty() {
            return others.is_empty();
        }
        let idle = nest
            .names
            .iter()
            .all(|here| here.bird.is_none() && here.snap.is_none() && here.offers.is_empty())
            && nest.served.iter().all(Option::is_none);
        let agreed =
            others.iter().all(|id| nest.seals[id].is_some_and(|kept| kept.seal.view == nest.view));
        // Check what the other nests know at this moment, not what they last reported: they may
        // have crashed since.
        let covers =
            |id: Id| nest.known & !self.world.nests[id].known == 0 && !self.world.nests[id].dead;
        (idle || !self.follows(Rule::LeaverIdle))
            && (agreed || !self.follows(Rule::LeaverAgreed))
            && (others.iter().all(covers) || !self.follows(Rule::LeaverCovered))
    }

    /// Removes a nest that has finished leaving.
    pub(crate) fn depart_for_good(&mut self, me: Id) {
        let cards = self.nest(me).cards;
        if self.nest(me).view.others(me).is_empty() {
            // No other nest can take over the birds' states, so losing them is allowed.
            self.world.excused |= self.memory_at(me);
            self.world.abandoned |= self.world.register.of(self.nest(me).known, me);
        }
        let gone = Nest { cards, ..Nest::default() };
        self.world.nests[me] = Rc::new(gone.into());
        self.nest_mut(me).cards[me] = Card::Left;
        self.world.frames.retain(|(_, to, _)| usize::from(*to) != me);
    }

    /// A nest crashes, and loses everything that no other nest has.
    pub(crate) fn crash(&mut self, me: Id) {
        self.world.budget.crashes -= 1;
        // If another nest was handing a bird over to the crashed nest, ignore the sender's copy of
        // the state. The hand-over may have completed just before the crash, so the state may be
        // lost.
        let safe = |snap: &Handover| snap.sent_to != Some(me as u8);
        let others = self.running().filter(|&id| id != me);
        let elsewhere = others.fold(0, |all, id| all | self.memory_of(id, safe));
        self.world.excused |= self.memory_at(me) & !elsewhere;
        let cards = self.nest(me).cards;
        self.world.nests[me] = Rc::new(Nest { cards, dead: true, ..Nest::default() }.into());
        self.world.frames.retain(|(_, to, _)| usize::from(*to) != me);
    }

    /// A nest declares another nest dead. If `other` has really crashed, its frames in transit to
    /// `me` are lost.
    pub(crate) fn lose_sight(&mut self, me: Id, other: Id) {
        let nest = self.nest_mut(me);
        nest.alive.remove(other);
        nest.held[other] = None;
        if !nest.view.has(other) {
            self.forget_member(me, other);
        }
        if self.world.nests[other].dead {
            let pair = (other as u8, me as u8);
            self.world.frames.retain(|(from, to, _)| (*from, *to) != pair);
        }
        let joined = |id: Id| self.config.up >> id & 1 == 0;
        let unknown = |id: Id| {
            id != me
                && joined(id)
                && joined(me)
                && self.seals(id)
                && self.nest(me).cards[id] < Card::Up
        };
        let unknown = self.seals(me) && self.running().any(unknown);
        self.world.apart |= unknown;
        self.round(me);
    }

    /// A nest finds out that a nest which it had declared dead is alive.
    pub(crate) fn see_again(&mut self, me: Id, other: Id) {
        let card = self.nest(other).card(other);
        let nest = self.nest_mut(me);
        nest.alive.insert(other);
        nest.cards[other] = card;
        self.round(me);
    }

    pub(crate) fn break_link(&mut self, one: Id, other: Id) {
        self.world.broken[one].insert(other);
        self.world.broken[other].insert(one);
        let pairs = [(one as u8, other as u8), (other as u8, one as u8)];
        self.world.frames.retain(|(from, to, _)| !pairs.contains(&(*from, *to)));
    }

    /// Reopens a link. Both ends resend all messages that may have been lost.
    pub(crate) fn reopen(&mut self, one: Id, other: Id) {
        self.world.broken[one].remove(other);
        self.world.broken[other].remove(one);
        for (me, peer) in [(one, other), (other, one)] {
            if !self.world.is_running(me) {
                continue;
            }
            if self.nest(me).view.has(peer) && self.follows(Rule::SealLinks) {
                self.send_seal(me, peer);
            }
            if self.follows(Rule::RepeatDeparts) {
                self.resend_departs(me, peer);
            }
            self.report_lost(me, Some(peer));
            self.resend_asks(me, |ask| ask.to == Some(peer as u8));
            self.round(me);
        }
    }

    /// Partitions the network. Links between the two sides break, and their frames in transit are
    /// lost.
    pub(crate) fn cut(&mut self) {
        self.world.cut = Cut::Now;
        for one in 0..NESTS {
            for other in 0..one {
                if self.config.side(one) != self.config.side(other) {
                    self.break_link(one, other);
                }
            }
        }
    }

    /// The network partition is healed. Links open and nests see each other again one by one, in
    /// later steps.
    pub(crate) fn heal(&mut self) {
        self.world.cut = Cut::Healed;
        self.world.fences = [self.world.fences[0].max(self.world.fences[1]); 2];
    }
}
