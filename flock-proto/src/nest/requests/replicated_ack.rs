//! Answers requests. If a request changed the registry, it is answered only when two nests hold the
//! registry operation.
//!
//! If the request came from another nest, that nest receives the operation together with the
//! answer. If it came from a user of this nest, another member must acknowledge the operation
//! before the user gets the answer.

use crate::bugs::{Bug, planted};
use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::nest::requests::Requests;
use crate::nest::requests::owner::{Answered, Key, LATE_FOR};
use crate::registry::Registry;
use crate::wire::{Executed, Outcome, Response};
use crate::{BirdName, Dot, ReqId, Time};

impl Requests {
    /// Answers a request. If the result relies on a registry operation, `op` is that operation.
    pub(crate) fn answer(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
        (name, key): (&BirdName, Key),
        outcome: Outcome,
        op: Option<Dot>,
    ) {
        let Some(served) = self.remove(name, key) else { return };
        let (asker, id) = key;
        let response = Response { id, outcome, op, delegated: served.delegated };
        if asker != io.id() {
            let until = served.deadline + LATE_FOR;
            let executed = match response.outcome {
                Outcome::Started { .. } => {
                    served.executed(key).map(|it| Executed { hatched: true, ..it })
                }
                Outcome::HatchFailed { .. } | Outcome::Stopped => served.executed(key),
                _ => None,
            };
            let answered = &mut self.askers.entry(asker).or_default().answered;
            answered.insert(id, Answered { until, response: response.clone(), executed });
            return self.responses.entry(asker).or_default().push(response);
        }
        let own = op.filter(|op| op.origin == io.id() && !planted(Bug::OneHolder));
        let Some(op) = own.filter(|_| Replication::has_holders(io.peers())) else {
            self.on_response(io, registry, replication, asker, response);
            return;
        };
        if let Some(ask) = self.asks.get_mut(id) {
            ask.is_held = true;
            self.held.insert((op.seq, ReqId(id)), response);
        }
        if op.seq <= replication.pushed() && io.timers.get(Timer::Ack) == Time::NEVER {
            // Wait a little before asking, so that a single acknowledgement covers many requests.
            io.timers.set(Timer::Ack, io.now() + io.config.batch_ops);
        }
    }

    /// Answers the waiting requests whose operations have reached another nest.
    #[inline]
    pub(crate) fn release_held(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
    ) {
        if self.held.is_empty() {
            return;
        }
        // If there are no other members, send all waiting answers.
        let upto = replication.acked_by_any(io.peers());
        while let Some(first) = self.held.first_entry()
            && first.key().0 <= upto
        {
            let ((_, ReqId(id)), response) = first.remove_entry();
            if let Some(ask) = self.asks.get_mut(id) {
                ask.is_held = false;
            }
            self.on_response(io, registry, replication, io.id(), response);
        }
    }

    /// Asks another member for an acknowledgement, if answers still wait for one.
    pub(crate) fn on_ack_timer(
        &self,
        io: &mut Io,
        registry: &Registry,
        replication: &mut Replication,
    ) {
        io.timers.stop(Timer::Ack);
        if !self.held.is_empty() {
            replication.request_ack(io, registry);
        }
    }
}
