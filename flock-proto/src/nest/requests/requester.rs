//! The requesting side of start, stop and revive requests: the nest on which the user made the
//! request.

use std::time::Duration;

use crate::nest::Nest;
use crate::nest::io::timers::Timer;
use crate::nest::owners::owner_in;
use crate::nest::requests::Requests;
use crate::wire::{Outcome, Request, Response, Responses, Wish};
use crate::{Answer, BirdName, Hlc, NestId, NestState, ReqId, Rng, Time};

/// A user's request that hasn't been answered yet.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(super) name: BirdName,
    wish: Wish,
    /// When the user made the request.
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
    /// True if a change of the name's owner must not trigger an immediate retry. Set if nests have
    /// different species or labels.
    ///
    /// Until the retry timer fires, the old owner may still execute the first attempt without
    /// asking for permission. If the new owner got a retry in that time, both could execute the
    /// request.
    waits_for_timer: bool,
    /// The only nest that is permitted to execute the request. Other nests may have duplicates, but
    /// their answers are ignored.
    pub(crate) decider: Option<NestId>,
    /// How many times this nest has granted permission to execute the request.
    pub(crate) grants: u8,
    /// Whether this nest has carried out the request itself. It answers the user once another nest
    /// holds the registry operation.
    pub(crate) is_held: bool,
}

impl Ask {
    /// The length of the name and the arguments in bytes.
    pub(crate) fn size(&self) -> usize {
        self.name.as_str().len() + self.wish.size()
    }
}

impl Nest {
    /// Handles a request that a user of this nest has made.
    pub(crate) fn ask(&mut self, req: ReqId, name: BirdName, wish: Wish, deadline: Time) {
        if self.io.state() == NestState::Leaving {
            return self.io.answer(req, Answer::Leaving);
        }
        if let Wish::Start { species, args, .. } = &wish
            && !self.io.view().has_profiles()
            && crate::Needs::new(*species, args).has_labels()
        {
            return self.io.answer(req, Answer::OldNests);
        }
        let ask = Ask {
            name,
            wish,
            made: self.io.stamp(),
            deadline,
            due: Time::NEVER,
            to: None,
            has_room: false,
            again: false,
            waits_for_timer: false,
            decider: None,
            grants: 0,
            is_held: false,
        };
        self.requests.asks.push(req.0, ask);
        self.replication.want_ack(true);
        self.send_ask_until_answered(req);
    }

    /// The idempotency token of a request, unique in the flock. It is derived from the request ID,
    /// so it can be recomputed long after the request was answered.
    pub(crate) const fn token(&self, req: ReqId) -> u64 {
        Rng::new(self.requests.token_key.wrapping_add(req.0)).next_u64()
    }

    /// Sends a request, and schedules when to send it again.
    fn send_ask_until_answered(&mut self, req: ReqId) {
        let Some(ask) = self.requests.asks.get_mut(req.0) else { return };
        // A large request gets more time, one second for each megabyte, so that it isn't sent again
        // while the first copy is in transit.
        let patience = self.io.config.retry_every + Duration::from_micros(ask.wish.size() as u64);
        ask.due = ask.deadline.min(self.io.now() + patience);
        self.requests.ask_times.insert(ask.due, req);
        self.send_ask(req);
    }

    fn send_ask(&mut self, req: ReqId) {
        let Some(ask) = self.requests.asks.get_mut(req.0) else { return };
        let Some(owner) = owner_in(self.io.view(), &self.registry, &ask.name, ask.name.hash64())
        else {
            return;
        };
        if ask.to != Some(owner) {
            ask.free_room(&mut self.requests.lanes);
        }
        if owner != self.io.id() {
            return ask.enqueue(req, owner, &mut self.requests.lanes);
        }
        ask.to = Some(owner);
        if let Some(request) = self.request(req) {
            self.on_request(owner, 0, true, request);
        }
    }

    /// The message that asks the owner of the name to carry out this request.
    pub(super) fn request(&mut self, req: ReqId) -> Option<Request> {
        let token = self.token(req);
        let ask = self.requests.asks.get_mut(req.0)?;
        let again = std::mem::replace(&mut ask.again, true);
        if !again && !self.io.view().is_uniform() {
            ask.waits_for_timer = true;
            // Restart the retry timer: the request may have been queued for a while before this
            // send.
            let due = ask.deadline.min(self.io.now() + self.io.config.retry_every);
            if due > ask.due {
                self.requests.ask_times.remove(std::mem::replace(&mut ask.due, due));
                self.requests.ask_times.insert(due, req);
            }
        }
        let remaining = ask.deadline.since(self.io.now());
        let (name, wish) = (ask.name.clone(), ask.wish.clone());
        Some(Request { id: req.0, name, wish, token, again, remaining })
    }

    /// Sends open requests again if the owner of the name has changed. After a link to nest
    /// `linked` has opened, also repeats the requests that were sent to that nest.
    pub(crate) fn resend_asks(&mut self, linked: Option<NestId>) {
        let is_lost = |ask: &Ask| {
            if ask.waits_for_timer
                && ask
                    .to
                    .is_some_and(|to| to != self.io.id() && self.io.view().member(to).is_some())
            {
                return false;
            }
            (linked.is_some() && ask.to == linked) || self.owner_of(&ask.name) != ask.to
        };
        let lost = self.requests.asks.iter().filter(|(_, ask)| is_lost(ask));
        for req in lost.map(|(req, _)| ReqId(req)).collect::<Vec<_>>() {
            self.send_ask(req);
        }
    }

    /// Resets the request state after this nest got a new ID. Requests of local users will be
    /// resent. Requests of other nests are dropped, because those nests retry with the new owners.
    pub(crate) fn forget_requests(&mut self) {
        for ask in self.requests.asks.values_mut() {
            (ask.to, ask.decider, ask.has_room, ask.is_held) = (None, None, false, false);
        }
        let Requests { token_key, asks, ask_times, .. } = std::mem::take(&mut self.requests);
        self.requests = Requests { token_key, asks, ask_times, ..Requests::default() };
        self.io.timers.stop(Timer::Ack);
    }

    /// Retries requests that weren't answered in time, and fails those whose deadlines have passed.
    pub(crate) fn on_ask_times(&mut self) {
        while let Some((at, reqs)) = self.requests.ask_times.pop(self.io.now()) {
            for req in reqs {
                // The queue may still contain requests that were answered or got a later due time.
                // Skip them.
                let Some(ask) = self.requests.asks.get_mut(req.0).filter(|ask| ask.due == at)
                else {
                    continue;
                };
                if ask.deadline > self.io.now() {
                    ask.waits_for_timer = false;
                    self.send_ask_until_answered(req);
                    continue;
                }
                let answer = if ask.to.is_none() { Answer::NoOwner } else { Answer::TimedOut };
                self.forget_ask(req);
                self.io.answer(req, answer);
            }
        }
    }

    pub(crate) fn on_responses(&mut self, from: NestId, responses: Responses) {
        if let Some(delta) = &responses.delta {
            self.join(from, delta);
        }
        let mut lacking = false;
        for response in responses.responses {
            lacking |= !self.on_response(from, response);
        }
        if lacking {
            self.replication.request_ops(&mut self.io, &self.registry, from);
        }
    }

    /// Handles an answer. Returns `false` if the answer depends on a registry operation that hasn't
    /// arrived yet. Such an answer is either buffered or dropped. Dropping is safe, because a retry
    /// of the request gets the answer again.
    pub(super) fn on_response(&mut self, from: NestId, response: Response) -> bool {
        let Some(ask) = self.requests.asks.get(response.id) else { return true };
        // Accept an answer only from `decider`, the nest with permission to execute the request.
        // Exception: `decider` may have delegated a start request to another nest. A delegated
        // answer doesn't name the delegating nest, so accept it only if permission was granted just
        // once. In that case, only `decider` can have delegated.
        if ask.decider.is_some_and(|it| it != from) && !(response.delegated && ask.grants == 1) {
            return true;
        }
        if let Some(op) = response.op.filter(|&op| !self.registry.covers(op)) {
            if op.origin != from && self.requests.early.len() < self.requests.asks.len() {
                self.requests.early.push((from, response));
            }
            return false;
        }
        let Response { id, outcome, .. } = response;
        self.forget_ask(ReqId(id));
        // Users see the name of the nest that executed their request. If that nest is gone and
        // forgotten, they see the name of this nest.
        let nest = self.io.peers().nest_name(from).unwrap_or_else(|| self.io.me.name.clone());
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
            Outcome::OldNests => Answer::OldNests,
        };
        self.io.answer(ReqId(id), answer);
        true
    }

    fn forget_ask(&mut self, req: ReqId) {
        if let Some(mut ask) = self.requests.asks.remove(req.0) {
            ask.free_room(&mut self.requests.lanes);
            self.requests.ask_times.remove(ask.due);
            self.replication.want_ack(!self.requests.asks.is_empty());
        }
    }
}
