//! Users' requests to start or stop a bird. The owner of the name executes a request. The
//! requesting nest retries until an answer arrives.

use crate::config::RequestKind;
use crate::register::{OpKind, Ops};
use crate::rules::Rule;
use crate::state::{
    Answer, Ask, Card, Claim, Cut, Frame, Id, InstancePhase, NESTS, Name, Outcome, Served, Stage,
};
use crate::step::Step;

const MAX_HOPS: u8 = 3;

impl Step<'_> {
    pub(crate) fn asker(&self, request: usize) -> Id {
        self.config.requests[request].at
    }

    pub(crate) fn name_of(&self, request: usize) -> Name {
        self.config.requests[request].name
    }

    fn is_open(&self, request: usize) -> bool {
        let ask = &self.world.asks[request];
        ask.asked && ask.answer.is_none()
    }

    pub(crate) fn ask(&mut self, request: usize) {
        self.world.asks[request].asked = true;
        self.send_ask(request);
        self.round(self.asker(request));
    }

    /// Resends a request because no answer has arrived. Several copies may then be in transit, so a
    /// receiver must ask the requesting nest for permission before it executes one.
    pub(crate) fn repeat(&mut self, request: usize) {
        let me = self.asker(request);
        let view = self.nest(me).view;
        let ask = &mut self.world.asks[request];
        ask.repeated = true;
        // A buffered answer waits for its registry operation. If the answer's sender is gone, that
        // operation may never arrive. So discard the answer, and let the current owner answer
        // again.
        ask.pending.take_if(|(from, ..)| !view.has(usize::from(*from)));
        self.send_ask(request);
        self.round(me);
    }

    fn send_ask(&mut self, request: usize) {
        let me = self.asker(request);
        let Some(owner) = self.owner(me, self.name_of(request)) else { return };
        let ask = &mut self.world.asks[request];
        ask.to = Some(owner as u8);
        let again = std::mem::replace(&mut ask.again, true);
        if owner == me {
            self.on_request(me, request, 0, again, true);
        } else {
            self.send(me, owner, Frame::Request { request: request as u8, hops: 0, again, ops: 0 });
        }
    }

    pub(crate) fn resend_asks(&mut self, me: Id, which: impl Fn(&Ask) -> bool) {
        for request in 0..self.config.requests.len() {
            let ask = self.world.asks[request];
            if self.asker(request) == me
                && self.is_open(request)
                && ask.pending.is_none()
                && which(&ask)
            {
                self.send_ask(request);
            }
        }
    }

    pub(crate) fn resend_asks_to_new_owners(&mut self, me: Id) {
        for request in 0..self.config.requests.len() {
            let owner = self.owner(me, self.name_of(request)).map(|owner| owner as u8);
            if self.asker(request) == me
                && self.is_open(request)
                && self.world.asks[request].to != owner
                && self.world.asks[request].pending.is_none()
            {
                self.send_ask(request);
            }
        }
    }

    /// Queues an incoming request, forwards it to the name's owner, or resends its cached answer.
    /// Pass `fresh = false` if other copies of the request may be in transit.
    pub(crate) fn on_request(
        &mut self,
        me: Id,
        request: usize,
        hops: u8,
        again: bool,
        fresh: bool,
    ) {
        if let Some(served) = &mut self.nest_mut(me).served[request] {
            if served.stage == Stage::New {
                // This is a retry. This nest may already have asked for permission to execute the
                // request, but the `Claim` message or its reply may be lost. So ask again.
                served.claim = Claim::Due;
            }
            return;
        }
        let (asker, name) = (self.asker(request), self.name_of(request));
        if asker == me && !self.is_open(request) {
            return;
        }
        if let Some(answer) = self.nest(me).answered[request]
            && self.follows(Rule::RememberAnswers)
        {
            if asker != me && self.follows(Rule::ClaimAnswers) {
                self.claim(me, request);
            }
            return self.send_response(me, request, answer);
        }
        if !self.owns(me, name) {
            return self.forward(me, request, hops, again);
        }
        let is_mixed = !self.is_uniform(me) && self.follows(Rule::ClaimInMixed);
        let claim =
            if fresh && !again && hops == 0 && !is_mixed { Claim::Unneeded } else { Claim::Due };
        self.nest_mut(me).served[request] =
            Some(Served { hops, again, claim, stage: Stage::New, delegated: false });
    }

    fn forward(&mut self, me: Id, request: usize, hops: u8, again: bool) {
        let Some(owner) = self.owner(me, self.name_of(request)) else { return };
        let hops = hops + 1;
        let returns = !self.is_uniform(me) && self.follows(Rule::ForwardToRequesters);
        if hops <= MAX_HOPS && (owner != self.asker(request) || returns) {
            let ops = self.flushed(me);
            self.send(me, owner, Frame::Request { request: request as u8, hops, again, ops });
        }
    }

    /// Forwards, executes or answers a queued request, depending on its stage. Returns `false` if
    /// there is nothing to do.
    pub(crate) fn serve(&mut self, me: Id, request: usize) -> bool {
        let Some(served) = self.nest(me).served[request] else { return false };
        let (asker, name) = (self.asker(request), self.name_of(request));
        if asker != me && !self.nest(me).alive.has(asker) {
            return self.forget(me, request);
        }
        match served.stage {
            Stage::New if !self.owns(me, name) => {
                self.void_claims(me, request);
                self.forget(me, request);
                self.forward(me, request, served.hops, served.again);
                true
            }
            Stage::New if self.may_decide(me, name) => self.decide_if_granted(me, request, served),
            Stage::New => {
                // While the request waits here, another nest may execute a retry of it. So this
                // nest will need the requesting nest's permission to execute it.
                if let Some(served) = &mut self.nest_mut(me).served[request] {
                    served.claim = Claim::Due;
                }
                false
            }
            Stage::Hatching(op, birth) => self.check_hatched(me, request, op, birth),
            // This nest no longer owns the name, so it won't be told when instances on other nests
            // end. Drop the request. The requesting nest will resend it to the new owner.
            Stage::Ending(_) | Stage::Stopping(_) if !self.owns(me, name) => {
                self.forget(me, request)
            }
            Stage::Stopping(birth) => self.check_stop(me, request, birth),
            Stage::Ending(_) if !self.is_over(me, name) && self.follows(Rule::StopAfterEnd) => {
                false
            }
            Stage::Ending(Some(op)) => self.answer_held(me, request, op, Outcome::Stopped),
            Stage::Ending(None) => self.respond(me, request, Outcome::Stopped, None),
            Stage::Holding(op, outcome) => {
                let alone = self.nest(me).view.others(me).is_empty() && !self.must_stay_idle(me);
                alone && self.respond(me, request, outcome, Some(op))
            }
        }
    }

    /// Whether this nest may execute requests for a name. All of these must hold:
    ///
    /// - The nest has a quorum, and the members have confirmed its view.
    /// - The nest has the start operation of every instance that peers reported for the name.
    /// - Earlier stop requests for the name are complete.
    pub(crate) fn may_decide(&self, me: Id, name: Name) -> bool {
        let listed = &self.here(me, name).listed;
        let known =
            |birth: u8| self.nest(me).known >> birth & 1 == 1 || !self.follows(Rule::KnowListed);
        let awaits_ends = if self.is_uniform(me) {
            Rule::EndsDelayUniformRequests
        } else {
            Rule::EndsDelayRequests
        };
        let settled = self.is_settled(me, name) || !self.follows(Rule::ServeSettled);
        settled
            && listed.iter().flatten().all(|life| known(life.birth))
            && !self.must_stay_idle(me)
            && !self.nest(me).stopped
            && !(self.is_stopping(me, name) && self.follows(Rule::MarksDelayRequests))
            && (self.is_over(me, name) || !self.follows(awaits_ends))
    }

    /// Executes a request. If several copies may exist, asks the requesting nest for permission
    /// instead, so that only one copy is executed.
    fn decide_if_granted(&mut self, me: Id, request: usize, served: Served) -> bool {
        let asker = self.asker(request);
        if asker == me {
            if !self.is_open(request) {
                return self.forget(me, request);
            }
            self.grant(request, me);
            return self.decide(me, request, served);
        }
        if served.claim == Claim::Unneeded || !self.follows(Rule::ClaimCopies) {
            return self.decide(me, request, served);
        }
        if served.claim == Claim::Due {
            self.nest_mut(me).served[request] = Some(Served { claim: Claim::Made, ..served });
            self.claim(me, request);
        }
        false
    }

    /// Makes this nest ignore replies to its earlier `Claim` messages, because it no longer owns
    /// the name.
    pub(crate) fn void_claims(&mut self, me: Id, request: usize) {
        if self.follows(Rule::FreshGrants) {
            self.nest_mut(me).claim_numbers[request] += 1;
        }
    }

    fn claim(&mut self, me: Id, request: usize) {
        let number = self.nest(me).claim_numbers[request];
        self.send(
            me,
            self.asker(request),
            Frame::Claim { request: request as u8, number, ops: self.flushed(me) },
        );
    }

    fn grant(&mut self, request: usize, to: Id) {
        let ask = &mut self.world.asks[request];
        ask.decider = Some(to as u8);
        ask.grants = (ask.grants + 1).min(2);
    }

    /// Handles a `Claim` message on the requesting nest: permits the sender to execute the request
    /// if the request is still unanswered.
    pub(crate) fn on_claim(&mut self, me: Id, from: Id, request: usize, number: u8) {
        let is_former = !self.is_uniform(me)
            && self.owner(me, self.name_of(request)) != Some(from)
            && self.follows(Rule::GrantOnlyOwners);
        let ask = &mut self.world.asks[request];
        let other = Some(from as u8);
        let open = ask.answer.is_none() && ask.pending.is_none();
        if open && is_former {
            return;
        }
        if open && ask.to != other && ask.decider.is_some_and(|decider| Some(decider) != other) {
            // The sender is a former owner of the name, and another nest already has permission to
            // execute the request.
            return;
        }
        if open {
            self.grant(request, from);
        }
        self.send(me, from, Frame::Claimed { request: request as u8, number, granted: open });
    }

    /// Handles the requesting nest's reply to a `Claim` message. Executes the request if permission
    /// was granted, and drops it otherwise. If this nest can't execute the request right now, it
    /// must ask again later.
    pub(crate) fn on_claimed(&mut self, me: Id, request: usize, number: u8, granted: bool) {
        if number != self.nest(me).claim_numbers[request] {
            return;
        }
        let Some(served) = self.nest(me).served[request] else { return };
        if served.stage != Stage::New || served.claim != Claim::Made {
            return;
        }
        let name = self.name_of(request);
        if !granted {
            self.forget(me, request);
        } else if self.owns(me, name) && self.may_decide(me, name) {
            self.decide(me, request, served);
        } else {
            self.nest_mut(me).served[request] = Some(Served { claim: Claim::Due, ..served });
        }
    }

    fn decide(&mut self, me: Id, request: usize, served: Served) -> bool {
        let name = self.name_of(request);
        let known = self.nest(me).known;
        self.check_decision(me, request);
        match self.config.requests[request].wish {
            RequestKind::Start => {
                if let Some(winner) = self.world.register.winner(known, name) {
                    let record = *self.world.register.op(winner);
                    let born = self.world.register.op(record.birth).request;
                    if born == Some(request as u8) && self.follows(Rule::KeepTokens) {
                        // An earlier copy of this request started the bird, but its answer was
                        // lost.
                        return self.set_stage(me, request, Stage::Hatching(winner, record.birth));
                    }
                    self.check_refusal(request, born);
                    return self.respond(me, request, Outcome::AlreadyExists, None);
                }
                if let Some(birth) = self.nest(me).delegated[request] {
                    return self.set_stage(me, request, Stage::Hatching(birth, birth));
                }
                self.check_start(request);
                self.check_denial(me, name);
                let eligible = self.config.eligible(name, Some(request));
                let Some(runner) = self.nest(me).view.first(name, eligible) else {
                    return self.respond(me, request, Outcome::NoEligibleNest, None);
                };
                let op = self.issue(me, OpKind::Start, name, None, 0, Some(request as u8));
                if runner != me {
                    self.delegate(me, request, runner, op);
                }
                self.set_stage(me, request, Stage::Hatching(op, op));
                while self.consider(me, name) {}
                true
            }
            RequestKind::Stop => {
                if let Some(birth) = self.registration(me, name) {
                    self.begin_stop(me, request, birth)
                } else if served.again {
                    // An earlier copy of this request may have stopped the bird.
                    self.set_stage(me, request, Stage::Ending(None))
                } else {
                    self.check_denial(me, name);
                    self.respond(me, request, Outcome::NoSuchBird, None)
                }
            }
        }
    }

    fn check_hatched(&mut self, me: Id, request: usize, op: u8, birth: u8) -> bool {
        let name = self.name_of(request);
        let bird = self.here(me, name).bird;
        if bird.is_some_and(|bird| bird.life.birth == birth && bird.phase == InstancePhase::Running)
        {
            return self.answer_held(me, request, op, Outcome::Started);
        }
        if self.awaits_record(me, birth) {
            return false;
        }
        if !self.owns(me, name) {
            // This nest no longer owns the name, so drop the request. The new owner hatches the
            // bird. It recognises a retry of the request by the idempotency key in the bird's
            // record.
            return self.forget(me, request);
        }
        let another = bird.is_none_or(|bird| bird.life.birth != birth);
        another && self.answer_unhatched(me, request, birth)
    }

    /// Whether all instances of stopped birds with this name have ended. Includes instances that
    /// peers have reported.
    fn is_over(&self, me: Id, name: Name) -> bool {
        let here = self.here(me, name);
        let bird = here.bird.map(|bird| bird.life.birth);
        let snap = here.snap.as_ref().map(|snap| snap.life.birth);
        let listed = here.listed.iter().flatten().map(|life| life.birth);
        let births: Vec<u8> = bird.into_iter().chain(snap).chain(listed).collect();
        births.into_iter().all(|birth| self.is_alive(me, name, birth))
    }

    /// Answers a request once a second nest has stored the request's registry operation. A remote
    /// requester counts as that second nest, because it receives the operation with the answer.
    pub(crate) fn answer_held(&mut self, me: Id, request: usize, op: u8, outcome: Outcome) -> bool {
        let own = usize::from(self.world.register.op(op).origin) == me;
        if self.asker(request) != me || !own || !self.follows(Rule::TwoHolders) {
            return self.respond(me, request, outcome, Some(op));
        }
        self.set_stage(me, request, Stage::Holding(op, outcome))
    }

    /// Whether a second nest has stored the request's registry operation. Leaving nests don't
    /// count.
    pub(crate) fn may_release(&self, me: Id, request: usize) -> bool {
        let nest = self.nest(me);
        let holds = |op: u8, id: Id| {
            self.nest(id).known >> op & 1 == 1
                && self.world.is_running(id)
                && !self.is_parted(me, id)
        };
        match nest.served[request] {
            Some(Served { stage: Stage::Holding(op, _), .. }) => {
                nest.view.others(me).iter().any(|id| nest.view.is_up(id) && holds(op, id))
            }
            _ => false,
        }
    }

    pub(crate) fn release(&mut self, me: Id, request: usize) {
        if let Some(Served { stage: Stage::Holding(op, outcome), .. }) =
            self.nest(me).served[request]
        {
            self.respond(me, request, outcome, Some(op));
        }
        self.round(me);
    }

    pub(crate) fn set_stage(&mut self, me: Id, request: usize, stage: Stage) -> bool {
        if let Some(served) = &mut self.nest_mut(me).served[request] {
            served.stage = stage;
        }
        true
    }

    fn forget(&mut self, me: Id, request: usize) -> bool {
        self.nest_mut(me).served[request] = None;
        true
    }

    pub(crate) fn respond(
        &mut self,
        me: Id,
        request: usize,
        outcome: Outcome,
        op: Option<u8>,
    ) -> bool {
        let delegated =
            self.nest_mut(me).served[request].take().is_some_and(|incoming| incoming.delegated);
        let answer = Answer { outcome, op, delegated };
        if self.asker(request) == me {
            self.on_response(me, me, request, answer, 0);
        } else {
            self.nest_mut(me).answered[request] = Some(answer);
            self.send_response(me, request, answer);
        }
        true
    }

    /// Sends the answer to a request. Attaches the request's registry operation and all earlier
    /// operations of this nest.
    fn send_response(&mut self, me: Id, request: usize, answer: Answer) {
        let own = answer.op.filter(|op| usize::from(self.world.register.op(*op).origin) == me);
        let upto = |op: u8| {
            let prefix = if self.follows(Rule::WholePrefix) { (2 << op) - 1 } else { 1 << op };
            self.world.register.of(self.nest(me).known & prefix, me)
        };
        let ops = own.map_or(0, upto);
        self.send(me, self.asker(request), Frame::Response { request: request as u8, answer, ops });
    }

    /// Completes a request with its answer, or buffers the answer until this nest has the registry
    /// operation that the request caused.
    pub(crate) fn on_response(
        &mut self,
        me: Id,
        from: Id,
        request: usize,
        answer: Answer,
        ops: Ops,
    ) {
        self.learn(me, ops, from == me);
        let ask = self.world.asks[request];
        let Answer { outcome, op, delegated } = answer;
        let permitted = ask.decider.is_none_or(|decider| usize::from(decider) == from)
            || (delegated && self.accepts_runner(request));
        if !self.is_open(request) || !permitted {
            return;
        }
        match op.filter(|op| self.nest(me).known >> op & 1 == 0) {
            None => self.finish(request, outcome, op),
            Some(op) => self.world.asks[request].pending = Some((from as u8, outcome, op)),
        }
    }

    /// Completes requests with their buffered answers, once this nest has received each answer's
    /// registry operation.
    pub(crate) fn finish_responses(&mut self, me: Id) {
        for request in 0..self.config.requests.len() {
            if self.asker(request) == me
                && let Some((_, outcome, op)) = self.world.asks[request].pending
                && self.nest(me).known >> op & 1 == 1
            {
                self.finish(request, outcome, Some(op));
            }
        }
    }

    fn finish(&mut self, request: usize, outcome: Outcome, op: Option<u8>) {
        let Ask { asked, repeated, .. } = self.world.asks[request];
        self.world.asks[request] =
            Ask { asked, repeated, answer: Some((outcome, op)), ..Ask::default() };
        self.check_answer(request, outcome, op);
    }

    /// Whether a network partition separates two nests.
    pub(crate) fn is_parted(&self, one: Id, other: Id) -> bool {
        self.world.cut == Cut::Now && self.config.side(one) != self.config.side(other)
    }

    pub(crate) fn is_frozen(&self, id: Id) -> bool {
        self.config.frozen && self.world.cut == Cut::Now && self.config.side(id) == 1
    }

    /// Whether a user may send this request in the current state.
    pub(crate) fn may_ask(&self, request: usize) -> bool {
        let at = self.asker(request);
        let earlier = request == 0 || self.world.asks[request - 1].asked;
        let when = match self.config.requests[request].when {
            crate::config::When::Ever => true,
            crate::config::When::Cut => self.world.cut == Cut::Now,
        };
        !self.world.asks[request].asked
            && (earlier || self.world.cut == Cut::Now)
            && when
            && self.world.is_running(at)
            && self.nest(at).card(at) == Card::Up
            && !self.is_frozen(at)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = Id> + '_ {
        (0..NESTS).filter(|&id| self.world.is_running(id))
    }
}
