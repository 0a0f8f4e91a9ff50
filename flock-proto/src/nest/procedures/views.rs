//! Publishes a new view, and tells each component about it.

use std::sync::Arc;

use crate::nest::Nest;
use crate::nest::membership::card_gossip::Gossip;
use crate::nest::membership::{builds, withholding};
use crate::wire::Card;
use crate::{Effect, NestId, NestState, View};

impl Nest {
    /// Takes this nest's share of the birds, if the wait for that is over. Also takes back the
    /// withheld species that have lost their other hosts.
    pub(crate) fn rebalance_if_due(&mut self) {
        let takes_share = self.balance.take_share(&self.io, self.birds.registry());
        if takes_share {
            self.gossip.write_card(&mut self.io, &self.balance);
        }
        let takes_species = withholding::review(&mut self.io);
        if takes_species {
            self.publish_profile();
        }
        if takes_share || takes_species {
            self.refresh_view();
        }
    }

    /// Begins or ends this nest's request to tell builds apart. Returns whether it has.
    #[inline]
    pub(crate) fn review_builds(&mut self) -> bool {
        let has_changed = builds::review(&mut self.io, self.birds.take_need_for_separation());
        if has_changed {
            self.publish_profile();
            self.refresh_view();
        }
        has_changed
    }

    pub(crate) fn refresh_view(&mut self) {
        let joins_waited = self.io.joins_wait();
        if let Some(next) = self.views.next_view(&mut self.io) {
            self.enter(next);
        }
        self.io.check_introductions();
        if joins_waited && !self.io.joins_wait() {
            self.birds.check_on_hold();
        }
    }

    pub(crate) fn enter(&mut self, next: View) {
        let new_ring = next.fingerprint() != self.io.view().fingerprint()
            || self.birds.loses_joining_runner(self.io.view(), &next);
        if new_ring {
            self.birds.leave_ring();
        }
        let view = Arc::new(next);
        let before = std::mem::replace(&mut self.io.peers_mut().view, view.clone());
        self.birds.note_disappeared(&self.io, &before);
        self.views.report_members(&mut self.io, &before, &view);
        self.balance.note_shares(&mut self.io, &before, &view);
        self.io.emit(Effect::Publish(view.clone()));
        for gone in before.members().iter().filter(|m| view.member(m.id).is_none()) {
            self.birds.note_gone(&self.io, gone);
            self.forget_member(gone.id);
        }
        for new in view.members().iter().filter(|m| before.member(m.id).is_none()) {
            if !self.io.peers().is_linked(new.id) {
                self.admit_relayed(new.id);
            }
            self.send_held(new.id);
            // Take the new member's state from its gossiped metadata (`Card`). The view may still
            // show the member as joining when it is already `Up`.
            let comes_back = self.io.peers().is_renewed && self.io.state() == NestState::Joining;
            if comes_back || self.io.peers().roster.card(new.id).is_some_and(Card::has_been_up) {
                self.birds.note_from_other_side(&self.io, new);
            }
        }
        if new_ring {
            self.birds.enter_ring(&mut self.io, &before);
        }
    }

    /// Sends this nest's changed profile at once, ahead of the seals for the view that it causes.
    pub(super) fn publish_profile(&mut self) {
        self.gossip.write_card(&mut self.io, &self.balance);
        Gossip::send_news(&mut self.io);
    }

    /// Drops what a former member has sent. Birds that it has handed over to this nest stay.
    pub(crate) fn forget_member(&mut self, id: NestId) {
        self.joining.forget_member(id);
        self.reachability.forget_member(id);
        self.io.forget_clock_of(id);
        self.io.peers_mut().forget_admission(id);
        self.birds.forget_member(&mut self.io, id);
    }
}
