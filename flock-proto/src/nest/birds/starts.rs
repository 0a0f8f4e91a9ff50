//! Executes requests to start or revive a bird.

use crate::nest::birds::Birds;
use crate::nest::instances::instance::Instance;
use crate::nest::io::Io;
use crate::nest::requests::owner::{Key, Stage, StartRole, hatch_failed};
use crate::registry::StartedBy;
use crate::wire::{Action, Outcome};
use crate::{BirdName, Dot, Halt, Needs, NestId};

impl Birds {
    pub(super) fn decide_start(&mut self, io: &mut Io, name: &BirdName, key: Key) {
        let is_gone = |birth| self.registry.covers(birth) && !self.registry.is_alive(name, birth);
        if let Some(start) = self.requests.executed.get(name, key)
            && start.birth.is_some_and(is_gone)
        {
            // An earlier copy of this request started a bird, which is gone. Don't start it again.
            let outcome = if start.hatched {
                Outcome::Started { fresh: true }
            } else {
                hatch_failed("it was stopped or failed before it hatched")
            };
            return self.answer(io, name, key, outcome, None);
        }
        let Some(incoming) = self.requests.incoming_mut(name, key) else { return };
        let Action::Start { species, ref args, or_get } = incoming.request.action else { return };
        let (token, args) = (incoming.request.token, args.clone());
        let winner = self.registry.winner(name);
        let has_found =
            winner.as_ref().is_some_and(|record| record.started_by != StartedBy::Request(token));
        incoming.start_role = if has_found { StartRole::Found } else { StartRole::Created };
        if let Some(record) = winner {
            let found = or_get && record.species == species;
            // If the idempotency tokens are equal, an earlier copy of this request started the
            // bird.
            let started = record.started_by == StartedBy::Request(token);
            // With `or_get`, the user gets the bird only after it has hatched. Before that nobody
            // can call it, and its first hatch may still fail.
            if started || (found && self.is_unhatched(name, record.birth)) {
                return self.requests.wait(
                    &mut self.dirty,
                    name,
                    key,
                    Stage::Hatching(record.dot, record.birth),
                );
            }
            let taken = Outcome::AlreadyExists { species: record.species };
            let outcome = if found { Outcome::Started { fresh: false } } else { taken };
            return self.answer(io, name, key, outcome, None);
        }
        let runner = match Self::find_runner(io, name.hash64(), args.needs(species)) {
            Ok(runner) => runner,
            Err(outcome) => {
                return self.answer(io, name, key, outcome, None);
            }
        };
        let stamp = io.stamp();
        // A request with `or_get` accepts an existing bird, so it must never displace one. But a
        // bird of this name may exist on the other side of a partition. So give the new record a
        // low-priority timestamp, which loses the conflict when the partition heals.
        let stamp = if or_get { stamp.yielding() } else { stamp };
        let args = Self::args_for_record(io, species, args);
        let change = self.registry.start_at(
            name.hash64(),
            name,
            species,
            args.borrowed(),
            StartedBy::Request(token),
            stamp,
        );
        let dot = self.registry.last_dot();
        if runner != io.id() {
            self.requests.delegate(io, name, key, runner, dot);
        }
        self.on_own_change(io, [change]);
        self.requests.wait(&mut self.dirty, name, key, Stage::Hatching(dot, dot));
    }

    /// Checks a start request whose bird doesn't run yet. If the bird was stopped, the request
    /// fails. If another bird has the name now, the request is executed again.
    pub(super) fn check_start(
        &mut self,
        io: &mut Io,
        name: &BirdName,
        hash: u64,
        key: Key,
        birth: Dot,
    ) {
        if self.unplaced.contains(name)
            && self.is_winner(name, birth)
            && self.may_decide(name, hash)
        {
            // No remaining nest can run the bird. The start still succeeds: the bird is in the
            // registry, and hatches once a suitable nest joins.
            let op = self.outdate_first_hatch(io, name).unwrap_or(birth);
            let (requests, cx) = &mut self.requests_with(io);
            return requests.finish_start(cx, name, key, op);
        }
        let hatches = self.instances.bird(name).is_some_and(|bird| bird.birth == birth);
        if hatches || self.registry.is_alive(name, birth) || !self.may_decide(name, hash) {
            return;
        }
        let was_stopped = self
            .requests
            .incoming(name, key)
            .is_some_and(|incoming| incoming.start_role == StartRole::CreatedThenStopped);
        if self.registry.registration(name).is_some() && !was_stopped {
            // Another bird has got the name in the meantime. With `or_get`, the user may accept
            // that bird.
            return self.decide_start(io, name, key);
        }
        let outcome = hatch_failed("it was stopped before it hatched");
        self.answer(io, name, key, outcome, None);
    }

    /// Rewrites the record of an unplaced bird, if an unreachable nest may be hatching it. The
    /// new record outlives a failure of that hatch. Returns the operation that wrote the record.
    fn outdate_first_hatch(&mut self, io: &mut Io, name: &BirdName) -> Option<Dot> {
        let record = self.registry.winner(name)?;
        if record.is_original_or_copy() && self.replication.may_any_come_back(io.peers()) {
            let change = self.registry.re_add(&record, record.hlc);
            self.on_own_change(io, [change]);
            return Some(self.registry.last_dot());
        }
        Some(record.dot)
    }

    /// Rewrites the record of a bird that has hatched elsewhere, if its first hatch still runs here.
    /// The other nest may have acknowledged the start, so a failure here must not remove the bird.
    pub(super) fn outdate_own_first_hatch(&mut self, io: &mut Io, name: &BirdName) {
        if self.instances.bird(name).is_some_and(Instance::is_unhatched)
            && let Some(record) = self.registry.winner(name)
            && record.started_by != StartedBy::Call
            && record.halt.is_none()
            && record.is_original_or_copy()
        {
            let change = self.registry.re_add(&record, record.hlc);
            self.on_own_change(io, [change]);
        }
    }

    /// Chooses the nest that will run a new bird, preferring this nest. If no nest can run the
    /// bird, `Err` contains the answer to the start request.
    fn find_runner(io: &Io, hash: u64, needs: Needs<'_>) -> Result<NestId, Outcome> {
        if Self::can_run(io, needs) {
            return Ok(io.id());
        }
        let is_unknown = !needs.is_restricted() && !io.me.species.contains(&needs.species);
        let runner = io.view().runner(hash, needs).filter(|&runner| runner != io.id());
        runner.ok_or(if is_unknown { Outcome::UnknownSpecies } else { Outcome::NoEligibleNest })
    }

    /// Whether this bird was started but has never hatched, as far as this nest knows.
    pub(super) fn is_unhatched(&self, name: &BirdName, birth: Dot) -> bool {
        match self.instances.bird(name).filter(|bird| bird.birth == birth) {
            Some(bird) => bird.is_unhatched(),
            None => self.requests.is_start_open(name, birth),
        }
    }

    pub(super) fn decide_revive(&mut self, io: &mut Io, name: &BirdName, key: Key, again: bool) {
        let outcome = match self.registry.winner(name) {
            None => Outcome::NoSuchBird,
            // An earlier attempt of this request may already have revived the bird.
            Some(record) if record.halt.is_none() && again => {
                let stage =
                    Stage::Reviving { op: record.dot, birth: record.birth, was_grounded: false };
                return self.requests.wait(&mut self.dirty, name, key, stage);
            }
            Some(record) if record.halt.is_none() => Outcome::NotGrounded,
            Some(record) if !io.view().is_eligible(io.id(), record.needs()) => {
                Outcome::NoEligibleNest
            }
            Some(record) if !io.me.species.contains(&record.species) => Outcome::UnknownSpecies,
            Some(record) => {
                let stamp = io.stamp();
                let change = self.registry.overwrite(name, stamp, None);
                self.on_own_change(io, change);
                let op = self.registry.last_dot();
                let stage = Stage::Reviving { op, birth: record.birth, was_grounded: true };
                return self.requests.wait(&mut self.dirty, name, key, stage);
            }
        };
        self.answer(io, name, key, outcome, None);
    }

    /// Answers a pending revive request if the bird can't hatch: it was removed, has failed again,
    /// or has no suitable nest. Otherwise the request keeps waiting.
    pub(super) fn check_revival(&mut self, io: &mut Io, name: &BirdName, key: Key, birth: Dot) {
        let record = self.registry.winner(name).filter(|record| record.birth == birth);
        let outcome = match record.map(|record| record.halt) {
            None => Outcome::NoSuchBird,
            Some(Some(Halt::Grounded(grounding))) => hatch_failed(&grounding.reason),
            Some(Some(Halt::Stopping)) => hatch_failed("the bird is being stopped"),
            Some(None) if self.unplaced.contains(name) => Outcome::Revived,
            Some(None) => return,
        };
        self.answer(io, name, key, outcome, None);
    }
}
