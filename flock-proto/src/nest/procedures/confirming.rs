//! Confirms the joins of other nests, with the `JoinAck` message.

use crate::nest::Nest;
use crate::nest::membership::join::Joining;
use crate::wire::{Frame, JoinAck};
use crate::{NestId, NestState};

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
        if self.awaits_admission(to) {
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
        self.io.send(to, &Frame::JoinAck(JoinAck { vector, up, waits }));
    }

    /// Whether this joining nest must wait for `JoinAck` until it has been admitted.
    fn awaits_admission(&self, peer: NestId) -> bool {
        !self.io.peers().admitted.contains(&peer) && self.io.peers().has_durable_species()
    }
}
