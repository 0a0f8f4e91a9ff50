//! Takes this nest from `Joining` to `Up`, and makes it a voter.

use crate::nest::Nest;
use crate::wire::{JoinAck, Suffrage};
use crate::{NestId, NestState, Policy};

impl Nest {
    /// Handles a member's confirmation of this nest's join.
    pub(crate) fn on_join_ack(&mut self, from: NestId, ack: JoinAck) {
        if self.io.state() == NestState::Joining {
            self.birds.catch_up_with(&mut self.io, from, &ack.vector);
            if ack.dialled {
                self.reachability.on_dialled_by(self.io.peers_mut(), from);
            }
            // A nest that joins again may count members that the flock has forgotten since.
            if ack.up.contains(&from) {
                self.raise_suffrage(ack.suffrage);
            }
            self.joining.on_join_ack(from, ack);
        }
    }

    /// Changes the state from `Joining` to `Up` as soon as that is safe.
    pub(crate) fn try_up(&mut self) {
        if !self.joining.is_check_due(&mut self.io) {
            return;
        }
        if self.joining.may_newly_form(&self.io, &self.seeds) {
            self.send_held_to_joiners();
        }
        if self.joining.may_be_up(&mut self.io, self.birds.registry(), &mut self.seeds)
            && self.try_follow()
        {
            self.birds.come_up(&self.io, |name| self.joining.remaining_wait(name));
            if self.io.peers().is_first_join() {
                self.io.peers_mut().is_unreached = !self.reachability.is_reachable(self.io.peers());
            }
            self.io.peers_mut().state =
                if self.io.peers().is_leaving { NestState::Leaving } else { NestState::Up };
            let forms_flock = !self.joining.acks().iter().any(|(id, ack)| ack.up.contains(id));
            if forms_flock || self.io.config.policy != Policy::Majority {
                self.io.peers_mut().suffrage = Suffrage::Voter;
            }
            self.joining.forget_held();
            self.balance.begin_to_wait(&self.io, self.birds.registry());
            self.gossip.write_card(&mut self.io, &self.balance);
            self.send_held_to_joiners();
        }
    }

    /// Makes this nest a voter once all members have confirmed a view in which it is up. Returns
    /// whether it has. `agreement/quorum.rs` says why.
    #[inline]
    pub(crate) fn try_promote(&mut self) -> bool {
        let (peers, birds) = (self.io.peers(), self.birds.parts());
        let is_due = peers.suffrage != Suffrage::Voter
            && peers.state == NestState::Up
            && peers.view.my_state() == Some(NestState::Up)
            && birds.agreement.have_all_sealed(peers)
            && birds.quorum.has_majority(peers);
        if is_due {
            self.raise_suffrage(Suffrage::Voter);
        }
        is_due
    }

    fn raise_suffrage(&mut self, to: Suffrage) {
        if to > self.io.peers().suffrage {
            self.io.peers_mut().suffrage = to;
            self.gossip.write_card(&mut self.io, &self.balance);
        }
    }
}
