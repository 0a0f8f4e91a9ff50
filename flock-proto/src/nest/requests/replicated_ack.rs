//! Answers requests. If a request changed the registry, it is answered only when two nests hold the
//! registry operation.
//!
//! If the request came from another nest, that nest receives the operation together with the
//! answer. If it came from a user of this nest, another member must acknowledge the operation
//! before the user gets the answer.

use crate::bugs::{Bug, planted};
use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::nest::requests::owner::{Key, LATE_FOR};
use crate::wire::{Frame, Ops, Outcome, Response};
use crate::{BirdName, Dot, NestId, NestState, ReqId, Time};

impl Nest {
    /// Answers a request. If the result relies on a registry operation, `op` is that operation.
    pub(crate) fn answer(&mut self, name: &BirdName, key: Key, outcome: Outcome, op: Option<Dot>) {
        let Some(served) = self.requests.remove(name, key) else { return };
        let (asker, id) = key;
        let response = Response { id, outcome, op, delegated: served.delegated };
        if asker != self.io.id() {
            let until = served.deadline + LATE_FOR;
            let answered = &mut self.requests.askers.entry(asker).or_default().answered;
            answered.insert(id, (until, response.clone()));
            return self.requests.responses.entry(asker).or_default().push(response);
        }
        let own = op.filter(|op| op.origin == self.io.id() && !planted(Bug::OneHolder));
        let Some(op) = own.filter(|_| self.holders().next().is_some()) else {
            self.on_response(asker, response);
            return;
        };
        if let Some(ask) = self.requests.asks.get_mut(id) {
            ask.is_held = true;
            self.requests.held.insert((op.seq, ReqId(id)), response);
        }
        if op.seq <= self.sync.pushed() && self.io.timers.get(Timer::Ack) == Time::NEVER {
            // Wait a little before asking, so that a single acknowledgement covers many requests.
            self.io.timers.set(Timer::Ack, self.io.now() + self.io.config.batch_ops);
        }
    }

    /// Answers the waiting requests whose operations have reached another nest.
    pub(crate) fn release_held(&mut self) {
        if self.requests.held.is_empty() {
            return;
        }
        // If there are no other members, send all waiting answers.
        let upto = self.holders().map(|id| self.sync.acked_by(id)).max().unwrap_or(u64::MAX);
        while let Some(first) = self.requests.held.first_entry()
            && first.key().0 <= upto
        {
            let ((_, ReqId(id)), response) = first.remove_entry();
            if let Some(ask) = self.requests.asks.get_mut(id) {
                ask.is_held = false;
            }
            self.on_response(self.io.id(), response);
        }
    }

    /// The members that may acknowledge this nest's registry operations. Leaving nests don't count,
    /// because their copies will soon be gone.
    fn holders(&self) -> impl Iterator<Item = NestId> {
        let others = self.io.view().members().iter().filter(|m| m.id != self.io.id());
        others.filter(|m| m.state != NestState::Leaving).map(|m| m.id)
    }

    /// Chooses a member, round-robin, to acknowledge the next batch of registry operations. Returns
    /// `None` if local users have no pending request.
    pub(crate) fn next_holder(&mut self) -> Option<NestId> {
        if self.requests.asks.is_empty() {
            return None;
        }
        let holders: Vec<NestId> = self.holders().collect();
        self.requests.ack_turn += 1;
        holders.get(self.requests.ack_turn % holders.len().max(1)).copied()
    }

    /// Starts the timeout for a member's acknowledgement of this nest's operations. When it
    /// expires, another member is asked.
    pub(crate) fn expect_ack(&mut self) {
        self.io.timers.set(Timer::Ack, self.io.now() + self.io.config.retry_every / 2);
    }

    /// Asks one member to acknowledge this nest's operations.
    pub(crate) fn ask_acks(&mut self) {
        self.io.timers.stop(Timer::Ack);
        if self.requests.held.is_empty() {
            return;
        }
        let Some(to) = self.next_holder() else { return };
        let delta = self.registry.delta_of_mine(self.sync.acked_by(to)).or_else(|| {
            // Some operations that the member lacks are missing from the log, so the member must
            // get them by comparing registries. Send an empty delta anyway, to ask for an
            // acknowledgement.
            self.look_at(to);
            self.registry.delta_of_mine(self.registry.last_dot().seq)
        });
        if let Some(delta) = delta {
            self.io.send(to, &Frame::Ops(Ops { delta, ack: true }));
        }
        self.expect_ack();
    }
}
