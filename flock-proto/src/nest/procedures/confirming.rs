//! Admits other nests, and confirms their joins with the `JoinAck` message.

use crate::nest::Nest;
use crate::nest::membership::admission::judge;
use crate::nest::membership::join::Joining;
use crate::wire::{Card, Frame, JoinAck};
use crate::{Effect, NestId, NestState};

impl Nest {
    pub(crate) fn send_held_to_joiners(&mut self) {
        for id in self.io.view().clone().ids() {
            self.send_held(id);
        }
    }

    /// Sends `JoinAck` to a joining nest, to confirm that this nest has added it to the view. The
    /// message carries this nest's version vector and the list of nests that are up. The joining
    /// nest needs both to become `Up`.
    pub(super) fn send_held(&mut self, to: NestId) {
        let view = self.io.view().clone();
        let joiner = view.member(to).filter(|member| member.state == NestState::Joining);
        if !joiner.is_some_and(|joiner| self.names.may_confirm_join(&mut self.io, joiner))
            || (self.io.state() == NestState::Joining && !Joining::may_form(&self.io, &self.seeds))
        {
            return;
        }
        if self.awaits_admission(to) || self.io.awaits_dial_back(to) {
            return;
        }
        if let Some(kept_out) = self.birds.keeps_out(&self.io, to) {
            return self.io.send(to, &Frame::KeptOut(kept_out));
        }
        let vector = self.birds.registry().vector().clone();
        // Find the `Up` nests in the gossiped metadata, because the view lags behind. The view may
        // still show any nest, even this one, as joining after it has come up.
        let is_up = |id: &NestId| {
            self.io.peers().roster.card(*id).is_some_and(|card| card.state == NestState::Up)
        };
        let others = self.io.peers().alive().iter().copied().filter(is_up);
        let me = (self.io.state() == NestState::Up).then_some(self.io.id());
        let up = others.chain(me).collect();
        let waits = self.birds.remaining_waits(&self.io);
        let dialled = self.io.peers().has_dialled(to);
        let suffrage = self.birds.parts().quorum.suffrage_of(self.io.peers(), to);
        self.io.send(to, &Frame::JoinAck(JoinAck { vector, up, waits, dialled, suffrage }));
    }

    /// Judges the nest that published `card`, and excludes it if necessary. Returns whether the
    /// nest is admitted.
    pub(crate) fn admit(&mut self, card: &Card) -> bool {
        let peer = card.id;
        if self.io.peers().admitted.contains(&peer) {
            return true;
        }
        if let Some(why) = judge(&self.io, self.birds.registry(), card) {
            self.io.emit(Effect::Exclude { peer, why });
            return false;
        }
        self.io.peers_mut().admitted.insert(peer);
        if self.io.peers().has_durable_species() {
            self.send_held(peer);
        }
        true
    }

    /// Judges a member that has no link to this nest, and so sends no greeting.
    pub(super) fn admit_relayed(&mut self, member: NestId) {
        if let Some(card) = self.io.peers().roster.card(member).cloned() {
            self.admit(&card);
        }
    }

    /// Whether this joining nest must wait for `JoinAck` until it has been admitted.
    fn awaits_admission(&self, peer: NestId) -> bool {
        !self.io.peers().admitted.contains(&peer) && self.io.peers().has_durable_species()
    }
}
