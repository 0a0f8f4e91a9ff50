//! Takes this nest from `Joining` to `Up`.

use crate::nest::Nest;
use crate::wire::JoinAck;
use crate::{NestId, NestState};

impl Nest {
    /// Handles a member's confirmation of this nest's join.
    pub(crate) fn on_join_ack(&mut self, from: NestId, ack: JoinAck) {
        if self.io.state() == NestState::Joining {
            self.birds.catch_up_with(&mut self.io, from, &ack.vector);
            if ack.dialled {
                self.reachability.on_dialled_by(self.io.peers_mut(), from);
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
            self.joining.forget_held();
            self.balance.begin_to_wait(&self.io, self.birds.registry());
            self.gossip.write_card(&mut self.io, &self.balance);
            self.send_held_to_joiners();
        }
    }
}
