//! Executes start, stop and revive requests, on the nest that owns the bird's name.
//!
//! A request is answered when two conditions are met. First, it has taken effect: the bird has
//! hatched, or the instance has ended. Second, two nests hold the registry operation: see
//! `requests/replicated_ack.rs`.

use crate::nest::birds::Birds;
use crate::nest::instances::instance::InstancePhase;
use crate::nest::io::Io;
use crate::nest::requests::claims::Grant;
use crate::nest::requests::owner::{IncomingRequest, Key, Stage};
use crate::wire::{Action, Claimed, Outcome};
use crate::{BirdName, Hlc, NestId};

impl Birds {
    /// Takes the next step for each request about this name, if a step is possible.
    pub(super) fn serve_name(&mut self, io: &mut Io, name: &BirdName, hash: u64) {
        let (first, others) = self.requests.keys_for(name);
        for key in first.into_iter().chain(others) {
            self.serve(io, name, hash, key);
        }
    }

    fn serve(&mut self, io: &mut Io, name: &BirdName, hash: u64, key: Key) {
        let Some(incoming) = self.requests.incoming(name, key) else { return };
        if incoming.deadline <= io.now() || io.view().member(key.0).is_none() {
            self.requests.remove(name, key);
            return;
        }
        let (stage, mine) = (incoming.stage, self.owns(io, name, hash));
        let bird = || self.instances.bird(name);
        let runs = |birth| {
            bird().is_some_and(|bird| bird.birth == birth && bird.phase == InstancePhase::Running)
        };
        match stage {
            Stage::New if mine && self.may_execute(io, name, hash, key) => {
                self.decide_if_granted(io, name, key)
            }
            // This nest can't execute the request yet. Another nest may execute a retry meanwhile,
            // so this nest will need the requesting nest's permission.
            Stage::New if mine => self.requests.claim_later(name, key),
            Stage::New => {
                let (requests, cx) = &mut self.requests_with(io);
                requests.pass_to_owner(cx, name, key)
            }
            Stage::Hatching(op, birth) if runs(birth) => {
                let (requests, cx) = &mut self.requests_with(io);
                requests.finish_start(cx, name, key, op);
            }
            Stage::Reviving { op, birth, .. } if runs(birth) => {
                self.answer(io, name, key, Outcome::Revived, Some(op));
            }
            // Another nest executed the start and forwarded it here. Wait for the bird's record.
            Stage::Hatching(_, birth)
                if !self.registry.covers(birth) && io.view().member(birth.origin).is_some() => {}
            Stage::Stopped(op) if self.replication.awaits_members(io.peers(), op) => {}
            Stage::Stopped(op) => self.answer(io, name, key, Outcome::Stopped, Some(op)),
            // The name has a new owner, and only that nest learns what becomes of the bird. Drop
            // the request: it will be repeated, and the new owner will answer it.
            _ if !mine => self.requests.leave_to_owner(name, key),
            Stage::Hatching(_, birth) => self.check_start(io, name, hash, key, birth),
            Stage::Reviving { birth, .. } => self.check_revival(io, name, key, birth),
            Stage::Ending(op) if self.is_over(name) => {
                self.answer(io, name, key, Outcome::Stopped, op);
            }
            Stage::Ending(_) => {}
            Stage::Stopping(birth) => self.check_stop(io, name, hash, key, birth),
        }
    }

    /// Whether this nest, which owns the name, may execute this request now.
    fn may_execute(&self, io: &Io, name: &BirdName, hash: u64, key: Key) -> bool {
        self.may_decide(name, hash) && (io.view().is_uniform() || !self.overtakes(io, name, key))
    }

    /// Whether this request must wait for a more urgent one, which is still waiting for its
    /// permission.
    ///
    /// If nests differ in species or labels, any start or stop can give the name a new owner. The
    /// urgent request would then have to ask for permission again from that owner. Over a slow
    /// link, other requests could overtake it every time.
    fn overtakes(&self, io: &Io, name: &BirdName, key: Key) -> bool {
        let changes_record = |incoming: &IncomingRequest| {
            let is_start = matches!(incoming.request.action, Action::Start { .. });
            is_start != self.registry.registration(name).is_some()
        };
        self.requests.incoming(name, key).is_some_and(changes_record)
            && self.requests.has_more_urgent_claim(io.now(), name, key)
    }

    /// Executes a request. If another nest may have a duplicate, first asks the requesting nest for
    /// permission, so that only one copy is executed.
    fn decide_if_granted(&mut self, io: &mut Io, name: &BirdName, key: Key) {
        let Some(incoming) = self.requests.incoming(name, key) else { return };
        let (birth, is_unnamed) = match incoming.request.action {
            Action::Stop { birth: named } => {
                let birth = self.registry.registration(name).map(|bird| bird.birth);
                (birth, birth.is_some() && birth != named)
            }
            _ => (None, false),
        };
        let needs_claim = incoming.needs_claim || is_unnamed;
        if key.0 == io.id() {
            let grant = self.requests.grant(io, key.1, io.id(), birth);
            if self.requests.is_regranted(key.1) {
                self.requests.count_as_retry(name, key);
            }
            match grant {
                Some(grant) => self.decide(io, name, key, Some(grant)),
                None => drop(self.requests.remove(name, key)),
            }
        } else if needs_claim {
            self.requests.require_claim(name, key);
            let (requests, cx) = &mut self.requests_with(io);
            requests.claim_once(cx, name, key, birth);
        } else {
            self.decide(io, name, key, None);
        }
    }

    /// Executes a request. `grant` is the requesting nest's permission. It is `None` if the request
    /// needed none.
    fn decide(&mut self, io: &mut Io, name: &BirdName, key: Key, grant: Option<Grant>) {
        let Some(IncomingRequest { request, .. }) = self.requests.incoming(name, key) else {
            return;
        };
        let again = request.again;
        match request.action {
            Action::Undo { start, token } => self.decide_undo(io, name, key, (start, token), again),
            _ if self.quorum.lacks_quorum() => self.answer(io, name, key, Outcome::NoQuorum, None),
            Action::Start { .. } => self.decide_start(io, name, key),
            Action::Stop { .. } => {
                // A retry counts as the first attempt if no earlier one can have been executed.
                let is_untouched = grant.is_some_and(|grant| grant.is_fully_tracked)
                    && self.requests.executed.get(name, key).is_none();
                let again = again && !is_untouched;
                let removes = grant.is_none_or(|grant| self.may_end(name, grant, again));
                self.decide_stop(io, name, key, removes, again);
            }
            Action::Revive => self.decide_revive(io, name, key, again),
        }
    }

    pub(super) fn on_claimed(&mut self, io: &mut Io, from: NestId, stamp: Hlc, claimed: Claimed) {
        // Ignore the sender's timestamps if its clock is far ahead. Every bird would appear to be
        // older than its requests.
        let is_ahead = stamp.time().since(io.wall_time()) > io.config.max_clock_skew;
        for (id, made) in claimed.granted.into_iter().zip(claimed.made) {
            let key = (from, id);
            let Some(name) = self.requests.take_claim(key, claimed.number) else { continue };
            if claimed.regranted.contains(&id) {
                self.requests.count_as_retry(&name, key);
            }
            let hash = name.hash64();
            // Use the permission now or not at all. A later attempt must ask for permission again,
            // because another nest may own the name by then.
            if self.owns(io, &name, hash) && self.may_execute(io, &name, hash, key) {
                let grant = Grant {
                    made: (!is_ahead).then_some(made),
                    birth: claimed.birth,
                    is_retargeted: claimed.retargeted.contains(&id),
                    is_fully_tracked: claimed.fully_tracked.contains(&id),
                };
                self.decide(io, &name, key, Some(grant));
                // Other requests may have waited for this one.
                self.dirty.insert(name);
            }
        }
        self.requests.drop_closed(from, &claimed.closed);
    }
}
