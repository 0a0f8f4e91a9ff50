//! The requesting side of start, stop and revive requests: the nest on which the user made the
//! request.

use std::time::Duration;

use crate::nest::io::Io;
use crate::nest::io::timers::Timer;
use crate::nest::owners::{owner_in, owner_of};
use crate::nest::replication::Replication;
use crate::nest::requests::claims::Targets;
use crate::nest::requests::owner::RequestSource;
use crate::nest::requests::{Context, Requests};
use crate::wire::{Action, Outcome, Request, Response};
use crate::{Answer, BirdName, Hlc, NestId, NestState, ReqId, Rng, Time};

#[derive(Debug)]
pub(crate) struct UserRequest {
    pub(crate) req: ReqId,
    pub(crate) name: BirdName,
    pub(crate) action: Action,
    pub(crate) deadline: Time,
}

/// A user's request that hasn't been answered yet.
#[derive(Debug)]
pub(crate) struct OutgoingRequest {
    pub(super) name: BirdName,
    action: Action,
    pub(crate) made: Hlc,
    deadline: Time,
    /// When the request is retried or times out.
    due: Time,
    /// The nest to which the request is sent; `None` while no nest owns the name.
    pub(crate) to: Option<NestId>,
    /// Whether this request is counted in the unanswered bytes of its destination's
    /// [`Lane`](super::batching::Lane).
    pub(crate) has_room: bool,
    again: bool,
    /// Whether the request was sent to more than one nest.
    has_had_other_owner: bool,
    /// The only nest that is permitted to execute the request. Other nests may have duplicates, but
    /// their answers are ignored.
    pub(crate) decider: Option<NestId>,
    /// How many times this nest has granted permission to execute the request.
    pub(crate) grants: u8,
    /// Whether this nest has carried out the request itself. It answers the user once another nest
    /// holds the registry operation.
    pub(crate) is_held: bool,
    /// False once a nest may have executed the request without telling the next owner.
    pub(super) is_fully_tracked: bool,
    pub(super) targets: Targets,
}

impl OutgoingRequest {
    /// The length of the name and the arguments in bytes.
    pub(crate) fn size(&self) -> usize {
        self.name.as_str().len() + self.action.size()
    }
}

impl Requests {
    #[inline]
    pub(crate) fn submit(&mut self, cx: &mut Context<'_>, request: UserRequest) {
        let UserRequest { req, name, action, deadline } = request;
        if cx.io.state() == NestState::Leaving {
            return cx.io.answer(req, Answer::Leaving);
        }
        let made = cx.io.stamp();
        let targets = match action {
            Action::Stop { birth: Some(birth) } => Targets::One(Some(birth)),
            _ => Targets::None,
        };
        let outgoing = OutgoingRequest {
            name,
            action,
            made,
            deadline,
            due: Time::NEVER,
            to: None,
            has_room: false,
            again: false,
            has_had_other_owner: false,
            decider: None,
            grants: 0,
            is_held: false,
            is_fully_tracked: true,
            targets,
        };
        self.outgoing.push(req.0, outgoing);
        cx.replication.want_ack(true);
        self.send_until_answered(cx, req);
    }

    /// The idempotency token of a request, unique in the flock. It is derived from the request ID,
    /// so it can be recomputed long after the request was answered.
    pub(crate) const fn token(&self, req: ReqId) -> u64 {
        Rng::new(self.token_key.wrapping_add(req.0)).next_u64()
    }

    fn send_until_answered(&mut self, cx: &mut Context<'_>, req: ReqId) {
        let Some(outgoing) = self.outgoing.get_mut(req.0) else { return };
        // A large request gets more time, one second for each megabyte, so that it isn't sent again
        // while the first copy is in transit.
        let patience =
            cx.io.config.retry_every + Duration::from_micros(outgoing.action.size() as u64);
        outgoing.due = outgoing.deadline.min(cx.io.now() + patience);
        self.outgoing_deadlines.insert(outgoing.due, req);
        self.send_outgoing(cx, req);
    }

    fn send_outgoing(&mut self, cx: &mut Context<'_>, req: ReqId) {
        let Some(outgoing) = self.outgoing.get_mut(req.0) else { return };
        let Some(owner) =
            owner_in(cx.io.view(), cx.registry, &outgoing.name, outgoing.name.hash64())
        else {
            return;
        };
        if outgoing.to != Some(owner) {
            outgoing.has_had_other_owner |= outgoing.again;
            outgoing.free_room(&mut self.lanes);
        }
        if owner != cx.io.id() {
            return outgoing.enqueue(req, owner, &mut self.lanes);
        }
        outgoing.to = Some(owner);
        if let Some(request) = self.request(cx.io, req) {
            self.on_request(cx, RequestSource { origin: owner, hops: 0, first: true }, request);
        }
    }

    /// The message that asks the owner of the name to carry out this request.
    pub(super) fn request(&mut self, io: &Io, req: ReqId) -> Option<Request> {
        let token = self.token(req);
        let outgoing = self.outgoing.get_mut(req.0)?;
        let again = std::mem::replace(&mut outgoing.again, true);
        let remaining = outgoing.deadline.since(io.now());
        let (name, action) = (outgoing.name.clone(), outgoing.action.clone());
        Some(Request { id: req.0, name, action, token, again, remaining })
    }

    /// Sends open requests again if the owner of the name has changed. After a link to nest
    /// `linked` has opened, also repeats the requests that were sent to that nest.
    pub(crate) fn resend_outgoing(&mut self, cx: &mut Context<'_>, linked: Option<NestId>) {
        let is_lost = |outgoing: &OutgoingRequest| {
            (linked.is_some() && outgoing.to == linked)
                || owner_of(cx.io.view(), cx.registry, &outgoing.name) != outgoing.to
        };
        let lost = self.outgoing.iter().filter(|(_, outgoing)| is_lost(outgoing));
        for req in lost.map(|(req, _)| ReqId(req)).collect::<Vec<_>>() {
            self.send_outgoing(cx, req);
        }
    }

    /// Resets the request state after this nest got a new ID. Requests of local users will be
    /// resent. Requests of other nests are dropped, because those nests retry with the new owners.
    pub(crate) fn forget_requests(&mut self, io: &mut Io) {
        for outgoing in self.outgoing.values_mut() {
            (outgoing.to, outgoing.decider, outgoing.has_room, outgoing.is_held) =
                (None, None, false, false);
            outgoing.is_fully_tracked = false;
        }
        let (outgoing, outgoing_deadlines) =
            (std::mem::take(&mut self.outgoing), std::mem::take(&mut self.outgoing_deadlines));
        *self = Self { outgoing, outgoing_deadlines, ..Self::new(self.token_key) };
        io.timers.stop(Timer::Ack);
    }

    /// Retries requests that weren't answered in time, and fails those whose deadlines have passed.
    pub(crate) fn retry_or_time_out(&mut self, cx: &mut Context<'_>) {
        while let Some((at, reqs)) = self.outgoing_deadlines.pop(cx.io.now()) {
            for req in reqs {
                // The queue may still contain requests that were answered or got a later due time.
                // Skip them.
                let Some(outgoing) =
                    self.outgoing.get_mut(req.0).filter(|outgoing| outgoing.due == at)
                else {
                    continue;
                };
                if outgoing.deadline > cx.io.now() {
                    self.send_until_answered(cx, req);
                    continue;
                }
                let answer = if outgoing.to.is_none() { Answer::NoOwner } else { Answer::TimedOut };
                self.forget_outgoing(cx.replication, req);
                cx.io.answer(req, answer);
            }
        }
    }

    /// Handles an answer. Returns `false` if the answer depends on a registry operation that hasn't
    /// arrived yet. Such an answer is either buffered or dropped. Dropping is safe, because a retry
    /// of the request gets the answer again.
    pub(crate) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        from: NestId,
        response: Response,
    ) -> bool {
        let Some(outgoing) = self.outgoing.get(response.id) else { return true };
        // Accept an answer only from `decider`, the nest with permission to execute the request.
        // Exception: `decider` may have delegated a start request to another nest. It has done so
        // if no other nest ever had permission, or if it has written the bird's record.
        let has_delegated = |decider| {
            response.delegated
                && (outgoing.grants == 1 || response.op.is_some_and(|op| op.origin == decider))
        };
        if outgoing.decider.is_some_and(|decider| decider != from && !has_delegated(decider)) {
            return true;
        }
        // `NoQuorum` tells the user that nothing has changed, but another nest may have executed
        // the request. It times out instead, unless a nest with a quorum answers.
        if matches!(response.outcome, Outcome::NoQuorum)
            && (outgoing.has_had_other_owner || outgoing.grants > 1)
        {
            return true;
        }
        if let Some(op) = response.op.filter(|&op| !cx.registry.covers(op)) {
            if op.origin != from && self.early.len() < self.outgoing.len() {
                self.early.push((from, response));
            }
            return false;
        }
        let Response { id, outcome, .. } = response;
        self.forget_outgoing(cx.replication, ReqId(id));
        // Users see the name of the nest that executed their request. If that nest is gone and
        // forgotten, they see the name of this nest.
        let nest = cx.io.peers().nest_name(from).unwrap_or_else(|| cx.io.me.name.clone());
        let answer = match outcome {
            Outcome::Started { fresh } => Answer::Started { fresh },
            Outcome::AlreadyExists { species } => Answer::AlreadyExists { species, nest },
            Outcome::HatchFailed { reason } => Answer::HatchFailed { reason },
            Outcome::UnknownSpecies => Answer::UnknownSpecies { nest },
            Outcome::Stopped => Answer::Stopped,
            Outcome::NoSuchBird => Answer::NoSuchBird,
            Outcome::Revived => Answer::Revived,
            Outcome::NotGrounded => Answer::NotGrounded,
            Outcome::NoQuorum => Answer::NoQuorum,
            Outcome::NoEligibleNest => Answer::NoEligibleNest,
        };
        cx.io.answer(ReqId(id), answer);
        true
    }

    fn forget_outgoing(&mut self, replication: &mut Replication, req: ReqId) {
        if let Some(mut outgoing) = self.outgoing.remove(req.0) {
            outgoing.free_room(&mut self.lanes);
            self.outgoing_deadlines.remove(outgoing.due);
            replication.want_ack(!self.outgoing.is_empty());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::collections::name_sets::NameList;
    use crate::nest::io::testing::bird;
    use crate::nest::requests::requester::*;
    use crate::wire::Frame;
    use crate::{Config, Effect};

    #[test]
    fn an_unanswered_request_is_repeated_and_then_times_out() {
        let mut io = Io::with_peers(1, Config::default());
        let mut requests = Requests::new(1);
        let (registry, deadline) = (io.registry(), io.now() + io.config.retry_every * 2);
        let mut names = (0..).map(|n: u32| bird(&n.to_string()));
        let name =
            names.find(|name| io.view().owner(name.hash64()) == Some(NestId(1))).expect("a name");
        let action = Action::Stop { birth: None };
        let request = UserRequest { req: ReqId(1), name, action, deadline };
        let cx = &mut Context {
            io: &mut io,
            registry: &registry,
            replication: &mut Replication::default(),
            dirty: &mut NameList::default(),
        };
        requests.submit(cx, request);
        for again in [false, true] {
            requests.flush_batches(cx);
            assert!(
                matches!(cx.io.sent().as_slice(), [(_, Frame::Requests(batch))] if batch.requests[0].again == again)
            );
            cx.io.advance_to(requests.deadline());
            requests.retry_or_time_out(cx);
        }
        assert!(matches!(
            cx.io.effects().as_slice(),
            [Effect::Answer { answer: Answer::TimedOut, .. }]
        ));
    }
}
