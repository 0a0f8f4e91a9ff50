//! Tells the flock whom this nest can dial, and lets this nest have a share only while others can dial it.

use crate::NestId;
use crate::nest::Nest;

impl Nest {
    pub(crate) fn on_dialled_back(&mut self, peer: NestId, result: Result<(), String>) {
        self.note_dial_back(peer, result);
        self.io.confirm_dial_back(peer);
        self.send_held(peer);
    }

    /// Records the result of a dial. A failure is published on this nest's card at once, because a joining nest must
    /// know of it before this nest confirms its join.
    ///
    /// A success is published at once only if no undialable peer remains. Otherwise `check_dial_backs` publishes it
    /// about a second later. In an overloaded flock, many dials succeed late, and a card for each would add to the load.
    pub(super) fn note_dial_back(&mut self, peer: NestId, result: Result<(), String>) {
        let has_failed = result.is_err();
        self.io.note_dial_back(peer, result);
        if has_failed || self.io.peers().undialable().is_empty() {
            self.publish_undialable();
        }
    }

    /// The work of each second.
    pub(crate) fn check_dial_backs(&mut self) {
        self.io.repeat_dial_backs();
        self.publish_undialable();
        if self.reachability.must_give_up_share(self.io.peers()) {
            self.io.peers_mut().is_unreached = true;
            self.balance.begin_to_wait(&self.io, self.birds.registry());
            self.gossip.write_card(&mut self.io, &self.balance);
        }
    }

    /// Publishes this nest's weight once calls can reach it.
    #[inline]
    pub(crate) fn review_reachability(&mut self) {
        let peers = self.io.peers();
        if peers.is_unreached && peers.changed && self.reachability.may_take_share(peers) {
            self.io.peers_mut().is_unreached = false;
            self.gossip.write_card(&mut self.io, &self.balance);
        }
    }

    /// Sends this nest's card at once if the list of the peers that it can't dial has changed.
    fn publish_undialable(&mut self) {
        let peers = self.io.peers();
        if peers.roster.card(peers.id).is_some_and(|card| card.undialable != peers.undialable()) {
            self.publish_profile();
        }
    }
}
