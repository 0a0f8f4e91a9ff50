//! Answers requests. If a request changed the registry, it is answered only when two nests hold the
//! registry operation.
//!
//! If the request came from another nest, that nest receives the operation together with the
//! answer. If it came from a user of this nest, another member must acknowledge the operation
//! before the user gets the answer.

use crate::bugs::{Bug, planted};
use crate::nest::io::timers::Timer;
use crate::nest::replication::Replication;
use crate::nest::requests::owner::{Answered, Key, LATE_FOR};
use crate::nest::requests::{Context, Requests};
use crate::wire::{Executed, Outcome, Response};
use crate::{BirdName, Dot, ReqId, Time};

impl Requests {
    /// Answers a request. If the result relies on a registry operation, `op` is that operation.
    pub(crate) fn answer(
        &mut self,
        cx: &mut Context<'_>,
        (name, key): (&BirdName, Key),
        outcome: Outcome,
        op: Option<Dot>,
    ) {
        let Some(incoming) = self.remove(name, key) else { return };
        let (requester, id) = key;
        let response = Response { id, outcome, op, delegated: incoming.delegated };
        if requester != cx.io.id() {
            let until = incoming.deadline + LATE_FOR;
            let executed = match response.outcome {
                Outcome::Started { .. } => {
                    incoming.executed(key).map(|executed| Executed { hatched: true, ..executed })
                }
                Outcome::HatchFailed { .. } | Outcome::Stopped => incoming.executed(key),
                _ => None,
            };
            let answered = &mut self.requesters.entry(requester).or_default().answered;
            answered.insert(id, Answered { until, response: response.clone(), executed });
            return self.responses.entry(requester).or_default().push(response);
        }
        let own = op.filter(|op| op.origin == cx.io.id() && !planted(Bug::OneHolder));
        let Some(op) = own.filter(|_| Replication::has_holders(cx.io.peers())) else {
            self.on_response(cx, requester, response);
            return;
        };
        if let Some(outgoing) = self.outgoing.get_mut(id) {
            outgoing.is_held = true;
            self.held.insert((op.seq, ReqId(id)), response);
        }
        if op.seq <= cx.replication.pushed() && cx.io.timers.get(Timer::Ack) == Time::NEVER {
            // Wait a little before asking, so that a single acknowledgement covers many requests.
            cx.io.timers.set(Timer::Ack, cx.io.now() + cx.io.config.batch_ops);
        }
    }

    /// Answers the waiting requests whose operations have reached another nest.
    #[inline]
    pub(crate) fn release_held(&mut self, cx: &mut Context<'_>) {
        if self.held.is_empty() {
            return;
        }
        // If there are no other members, send all waiting answers.
        let upto = cx.replication.acked_by_any(cx.io.peers());
        while let Some(first) = self.held.first_entry()
            && first.key().0 <= upto
        {
            let ((_, ReqId(id)), response) = first.remove_entry();
            if let Some(outgoing) = self.outgoing.get_mut(id) {
                outgoing.is_held = false;
            }
            self.on_response(cx, cx.io.id(), response);
        }
    }

    /// Asks another member for an acknowledgement, if answers still wait for one.
    pub(crate) fn on_ack_timer(&self, cx: &mut Context<'_>) {
        cx.io.timers.stop(Timer::Ack);
        if !self.held.is_empty() {
            cx.replication.request_ack(cx.io, cx.registry);
        }
    }
}
