//! Executes start, stop and revive requests, on the nest that owns the bird's name.
//!
//! A request is answered when two conditions are met. First, it has taken effect: the bird has
//! hatched, or the instance has ended. Second, two nests hold the registry operation: see
//! `replicated_ack.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use litemap::LiteMap;

use crate::nest::Nest;
use crate::nest::instances::instance::Phase;
use crate::registry::Grounding;
use crate::wire::{Frame, Listed, MAX_HOPS, Outcome, Request, Response, Wish};
use crate::{BirdName, Cause, Dot, Hlc, NestId, SpeciesId, Time, wire};

/// How many requests this nest handles at a time. Further requests are dropped, and the nests that
/// sent them retry.
const MAX_SERVED: usize = 1 << 20;

/// The longest deadline that is accepted from another nest. Without this limit, a wrong value would
/// keep a request in memory for ever.
const MAX_PATIENCE: Duration = Duration::from_secs(3600);

/// How long an answer is kept after the deadline of its request. A duplicate of the request that
/// arrives in this time gets the same answer.
pub(crate) const LATE_FOR: Duration = Duration::from_secs(5);

/// Maximum length of the reason why a hatch failed, in bytes. Longer reasons are cut, because an
/// answer must be short enough to share a frame with others.
const MAX_REASON: usize = 4096;

/// Identifies a request by the requesting nest and the request ID on that nest.
pub(crate) type Key = (NestId, u64);

/// A request that this nest is working on, because it owns the name.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) request: Request,
    hops: u8,
    pub(crate) deadline: Time,
    /// Whether executing the request needs the requesting nest's permission, because another nest
    /// may have a duplicate.
    pub(crate) needs_claim: bool,
    pub(super) stage: Stage,
    /// True for a start request that another nest has already executed, with the requester's
    /// permission, and then forwarded here. This nest only hatches the bird and answers.
    pub(super) delegated: bool,
    /// For a start request that waits for a hatch: how the request is related to that bird.
    pub(super) kin: Kin,
    /// Filters out stale permissions. This nest numbers its `Claims` messages, and each reply
    /// repeats the number. A reply numbered below `first_claim` belongs to an earlier copy of this
    /// request.
    pub(super) first_claim: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kin {
    /// Another request has started the bird.
    Finder,
    /// This request has started the bird.
    Starter,
    /// This request has started the bird, and somebody has stopped it since.
    Bereaved,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// The request hasn't been executed. Either this nest doesn't know yet which instances of the
    /// bird run, or it waits for the requesting nest's permission.
    New,
    /// The request waits for a bird to hatch. Contains the operation that wrote the bird's record,
    /// and the one that started the bird.
    Hatching(Dot, Dot),
    /// The request waits for a bird to hatch again after too many crashes. Contains the operation
    /// that revived the bird, and the one that started it.
    Reviving(Dot, Dot),
    /// A stop request waits for an instance to end. Contains the operation that must be replicated
    /// before the request is answered. That is the removal of the bird's record or, for a retry,
    /// this nest's latest operation.
    Ending(Option<Dot>),
    /// A stop request has marked the bird's record as stopping, and waits to remove the record.
    /// Contains the operation that started the bird.
    Stopping(Dot),
    /// The bird has ended, but the stop request hasn't been answered yet. Contains the operation
    /// that removed the bird's record.
    Stopped(Dot),
}

/// The state for deduplicating the requests from one nest.
#[derive(Debug, Default)]
pub(crate) struct Asker {
    /// The ID of the requester's oldest pending request. All requests with lower IDs were answered
    /// or have timed out.
    oldest: u64,
    /// Start requests that this nest executed and then forwarded for hatching, kept to detect
    /// duplicates. Maps the request ID to `(expiry time, operation that started the bird)`.
    pub(super) delegated: BTreeMap<u64, (Time, Dot)>,
    /// Recent answers with their expiry times, kept to answer duplicate requests.
    pub(crate) answered: BTreeMap<u64, (Time, Response)>,
}

impl Nest {
    pub(crate) fn on_requests(&mut self, from: NestId, stamp: Hlc, requests: wire::Requests) {
        let wire::Requests { origin, hops, known, oldest, requests } = requests;
        if from == origin && hops == 0 {
            self.replication.note_acked(from, known);
        }
        let asker = self.requests.askers.entry(origin).or_default();
        if asker.oldest < oldest {
            asker.oldest = oldest;
            asker.answered = asker.answered.split_off(&oldest);
        }

        let first =
            hops == 0 && self.io.wall_time().since(stamp.time()) < self.io.config.retry_every;
        for request in requests {
            self.on_request(origin, hops, first, request);
        }
    }

    /// Handles a request from nest `origin`. `first` is true if the request arrived directly and
    /// without delay, which rules out an earlier copy on another nest.
    pub(crate) fn on_request(&mut self, origin: NestId, hops: u8, first: bool, request: Request) {
        let (name, key) = (request.name.clone(), (origin, request.id));
        if let Some(served) = self.requests.served_mut(&name, key) {
            // This is a retry, and another nest may have executed one. Ask the requesting nest again
            // for permission, because the `Claims` message or its reply may have been lost.
            served.request.again |= request.again;
            self.claim_later(&name, key);
            return self.dirty.insert(name);
        }
        // This may be a copy of a request that was already answered. Such a copy must not be
        // carried out again.
        if origin == self.io.id() {
            if self.requests.asks.get(request.id).is_none_or(|ask| ask.is_held) {
                return;
            }
        } else if let Some(asker) = self.requests.askers.get(&origin) {
            if let Some((_, response)) = asker.answered.get(&request.id) {
                self.requests.responses.entry(origin).or_default().push(response.clone());
                // Also ask for permission to execute the request. The requester accepts answers
                // only from the last nest that got permission. If that is a former owner of the
                // name, the requester would ignore the resent answer.
                return self.claim(key);
            }
            if request.id < asker.oldest {
                return;
            }
        }
        if !self.owns_name(&name) {
            return self.forward_request(origin, hops, request);
        }
        if let Some(served) = self.enqueue_request(origin, request) {
            (served.hops, served.needs_claim) = (hops, !first || served.request.again);
        }
    }

    /// Adds a new request, unless too many are open.
    pub(super) fn enqueue_request(
        &mut self,
        origin: NestId,
        request: Request,
    ) -> Option<&mut Served> {
        if self.requests.serving >= MAX_SERVED {
            return None;
        }
        self.requests.serving += 1;
        self.dirty.insert(request.name.clone());
        let (key, deadline) =
            ((origin, request.id), self.io.now() + request.remaining.min(MAX_PATIENCE));
        let all =
            self.requests.served.get_or_insert_with(&request.name, || LiteMap::with_capacity(1));
        let served = Served {
            request,
            hops: 0,
            deadline,
            needs_claim: true,
            stage: Stage::New,
            delegated: false,
            kin: Kin::Starter,
            first_claim: self.requests.claims_sent + 1,
        };
        Some(all.entry(key).or_insert(Box::new(served)))
    }

    fn forward_request(&mut self, origin: NestId, hops: u8, request: Request) {
        let Some(owner) = self.owner_of(&request.name) else { return };
        let hops = hops.saturating_add(1);
        if hops <= MAX_HOPS && (origin != owner || !self.io.view().is_uniform()) {
            self.replication.flush_owner_changes(&mut self.io, &self.registry);
            let oldest = self.requests.askers.get(&origin).map_or(0, |asker| asker.oldest);
            // `known` acknowledges the owner's registry operations. Send 0, because this nest can't
            // acknowledge them on behalf of `origin`.
            let requests =
                wire::Requests { origin, hops, known: 0, oldest, requests: vec![request] };
            self.io.send(owner, &Frame::Requests(requests));
        }
    }

    /// Takes the next step for each request about this name, if a step is possible.
    pub(crate) fn serve_name(&mut self, name: &BirdName, hash: u64) {
        let Some(all) = self.requests.served.get(name) else { return };
        if let (1, Some((&key, _))) = (all.len(), all.first()) {
            return self.serve(name, hash, key);
        }
        // Collected, because a step may answer a request and remove it from the table.
        for key in all.keys().copied().collect::<Vec<_>>() {
            self.serve(name, hash, key);
        }
    }

    fn serve(&mut self, name: &BirdName, hash: u64, key: Key) {
        let Some(served) = self.requests.served(name, key) else { return };
        if served.deadline <= self.io.now() || self.io.view().member(key.0).is_none() {
            self.requests.remove(name, key);
            return;
        }
        let (stage, mine) = (served.stage, self.owns(name, hash));
        let bird = || self.instances.bird(name);
        let runs =
            |birth| bird().is_some_and(|bird| bird.birth == birth && bird.phase == Phase::Running);
        match stage {
            Stage::New if mine && self.may_decide(name, hash) => self.decide_if_granted(name, key),
            // This nest can't execute the request yet. Another nest may execute a retry meanwhile,
            // so this nest will need the requesting nest's permission.
            Stage::New if mine => self.claim_later(name, key),
            Stage::New => {
                if let Some(served) = self.requests.remove(name, key) {
                    self.forward_request(key.0, served.hops, served.request);
                }
            }
            Stage::Hatching(op, birth) if runs(birth) => {
                self.finish_start(name, key, op);
            }
            Stage::Reviving(op, birth) if runs(birth) => {
                self.answer(name, key, Outcome::Revived, Some(op));
            }
            // Another nest executed the start and forwarded it here. Wait for the bird's record.
            Stage::Hatching(_, birth)
                if !self.registry.covers(birth)
                    && self.io.view().member(birth.origin).is_some() => {}
            Stage::Stopped(op) if self.replication.awaits_members(self.io.peers(), op) => {}
            Stage::Stopped(op) => self.answer(name, key, Outcome::Stopped, Some(op)),
            // The name has a new owner, and only that nest learns what becomes of the bird. Drop
            // the request: it will be repeated, and the new owner will answer it.
            _ if !mine => drop(self.requests.remove(name, key)),
            Stage::Hatching(_, birth) => self.check_start(name, hash, key, birth),
            Stage::Reviving(_, birth) => self.check_revival(name, key, birth),
            Stage::Ending(op) if self.is_over(name) => {
                self.answer(name, key, Outcome::Stopped, op);
            }
            Stage::Ending(_) => {}
            Stage::Stopping(birth) => self.check_stop(name, hash, key, birth),
        }
    }

    /// Whether this nest may execute requests for this name. First, this nest must know every
    /// instance with this name, and must have received the registry operations that started them.
    pub(crate) fn may_decide(&self, name: &BirdName, hash: u64) -> bool {
        // Wait until stopped instances have ended. A new bird may hatch on another nest, which
        // wouldn't know that an old instance still runs.
        let have_ended = || !self.io.view().has_profiles() || self.is_over(name);
        self.is_settled(name, hash)
            && self.knows_listed(name)
            && !self.registry.is_stopping(hash, name)
            && have_ended()
    }

    /// Whether no stopped bird of this name still has an instance. A newer bird of the same name
    /// may be running.
    fn is_over(&self, name: &BirdName) -> bool {
        let bird = self.instances.bird(name).map(|bird| bird.birth);
        let snap = self.instances.snap(name).map(|snap| snap.birth);
        let listed = self.elsewhere.listed(name).map(|(_, listed)| listed.birth);
        let mut births = bird.into_iter().chain(snap).chain(listed);
        births.all(|birth| self.registry.is_alive(name, birth))
    }

    /// Whether the local registry has caught up with all instances of this name that peers have
    /// reported. Otherwise requests would be executed as if these instances didn't exist.
    fn knows_listed(&self, name: &BirdName) -> bool {
        let known = |(by, listed): (NestId, &Listed)| {
            self.replication.is_known(&self.registry, name, listed.birth, by)
        };
        self.elsewhere.listed(name).all(known)
    }

    /// Executes a request. `made` is the time at which the user made it, if that is known.
    pub(super) fn decide(&mut self, name: &BirdName, key: Key, made: Option<Hlc>) {
        let Some(Served { request, .. }) = self.requests.served(name, key) else { return };
        let again = request.again;
        match request.wish {
            Wish::Undo { start, token } => self.decide_undo(name, key, (start, token), again),
            _ if self.quorum.lacks_quorum() => self.answer(name, key, Outcome::NoQuorum, None),
            Wish::Start { .. } => self.decide_start(name, key),
            Wish::Stop => {
                let spares = again && made.is_some_and(|made| self.is_younger(name, made));
                self.decide_stop(name, key, !spares, again);
            }
            Wish::Revive => self.decide_revive(name, key, again),
        }
    }

    /// Executes a stop request. Removes the bird's record if `removes` is true.
    ///
    /// `again` is true for a retry. The first attempt may already have removed the record, so a
    /// retry doesn't fail if the record is missing. It succeeds as soon as no nest runs the bird.
    pub(super) fn decide_stop(&mut self, name: &BirdName, key: Key, removes: bool, again: bool) {
        if removes && self.begin_stop(name, key) {
            return;
        }
        let change = if removes { self.registry.remove(name, Cause::Stopped) } else { None };
        let op = change.map(|change| {
            self.on_own_change([change]);
            self.registry.last_dot()
        });
        if op.is_some() || again {
            // The removal must be replicated before the answer is sent. If an earlier attempt
            // removed the record, that operation's ID is unknown here. Wait for this nest's latest
            // operation instead, which covers all its earlier ones.
            let last = Some(self.registry.last_dot()).filter(|last| last.seq > 0);
            self.wait(name, key, Stage::Ending(op.or(last)));
        } else {
            self.answer(name, key, Outcome::NoSuchBird, None);
        }
    }

    /// Undoes a start request. Stops the bird only if that request created it. Late copies of the
    /// start request are no longer executed.
    fn decide_undo(&mut self, name: &BirdName, key: Key, (start, token): (u64, u64), again: bool) {
        let Some(served) = self.requests.served(name, key) else { return };
        let until = served.deadline + LATE_FOR;
        self.requests.remove(name, (key.0, start));
        let undone =
            Response { id: start, outcome: Outcome::NoSuchBird, op: None, delegated: false };
        self.requests.askers.entry(key.0).or_default().answered.insert(start, (until, undone));
        let winner = self.registry.winner(name);
        let created = winner.as_ref().is_some_and(|record| record.token == token);
        self.decide_stop(name, key, created, again && winner.is_none());
    }

    fn decide_revive(&mut self, name: &BirdName, key: Key, again: bool) {
        let outcome = match self.registry.winner(name) {
            None => Outcome::NoSuchBird,
            // An earlier attempt of this request may already have revived the bird.
            Some(record) if record.grounded.is_none() && again => {
                return self.wait(name, key, Stage::Reviving(record.dot, record.birth));
            }
            Some(record) if record.grounded.is_none() => Outcome::NotGrounded,
            Some(record) if !self.io.view().is_eligible(self.io.id(), record.needs()) => {
                Outcome::NoEligibleNest
            }
            Some(record) if !self.io.me.species.contains(&record.species) => {
                Outcome::UnknownSpecies
            }
            Some(record) => {
                let stamp = self.io.stamp();
                let change = self.registry.overwrite(name, stamp, None);
                self.on_own_change(change);
                let op = self.registry.last_dot();
                return self.wait(name, key, Stage::Reviving(op, record.birth));
            }
        };
        self.answer(name, key, outcome, None);
    }

    /// Answers a pending revive request if the bird can't hatch: it was removed, has failed again,
    /// or has no suitable nest. Otherwise the request keeps waiting.
    fn check_revival(&mut self, name: &BirdName, key: Key, birth: Dot) {
        let record = self.registry.winner(name).filter(|record| record.birth == birth);
        let outcome = match record.map(|record| record.grounded) {
            None => Outcome::NoSuchBird,
            Some(Some(Grounding { reason, .. })) => self.hatch_failed(&reason),
            Some(None) if self.ownership.unplaced.contains(name) => Outcome::Revived,
            Some(None) => return,
        };
        self.answer(name, key, outcome, None);
    }

    /// Executes a start request: starts the bird, or answers that the name is taken.
    fn decide_start(&mut self, name: &BirdName, key: Key) {
        let Some(served) = self.requests.served_mut(name, key) else { return };
        let Wish::Start { species, ref args, or_get } = served.request.wish else { return };
        let (token, args) = (served.request.token, args.clone());
        let winner = self.registry.winner(name);
        let is_finder = winner.as_ref().is_some_and(|record| record.token != token);
        served.kin = if is_finder { Kin::Finder } else { Kin::Starter };
        if let Some(record) = winner {
            let found = or_get && record.species == species;
            // If the idempotency tokens are equal, an earlier copy of this request started the
            // bird.
            let started = record.token == token;
            // With `or_get`, the user gets the bird only after it has hatched. Before that nobody
            // can call it, and its first hatch may still fail.
            if started || (found && self.is_unhatched(name, record.birth)) {
                return self.wait(name, key, Stage::Hatching(record.dot, record.birth));
            }
            let taken = Outcome::AlreadyExists { species: record.species };
            let outcome = if found { Outcome::Started { fresh: false } } else { taken };
            return self.answer(name, key, outcome, None);
        }
        let delegated = self.requests.askers.get(&key.0).and_then(|it| it.delegated.get(&key.1));
        if let Some(&(_, birth)) = delegated {
            // This is a duplicate request. The original started the bird, which has since been
            // removed. Don't start the bird again.
            return self.wait(name, key, Stage::Hatching(birth, birth));
        }
        let runner = match self.find_runner(name.hash64(), crate::Needs::new(species, &args)) {
            Ok(runner) => runner,
            Err(outcome) => return self.answer(name, key, outcome, None),
        };
        let stamp = self.io.stamp();
        // A request with `or_get` accepts an existing bird, so it must never displace one. But a
        // bird of this name may exist on the other side of a partition. So give the new record a
        // low-priority timestamp, which loses the conflict when the partition heals.
        let stamp = if or_get { stamp.yielding() } else { stamp };
        let args = self.args_for_record(species, args);
        let change = self.registry.start_at(name.hash64(), name, species, &args, token, stamp);
        let dot = self.registry.last_dot();
        if runner != self.io.id() {
            self.delegate(name, key, runner, dot);
        }
        self.on_own_change([change]);
        self.wait(name, key, Stage::Hatching(dot, dot));
    }

    /// Checks a start request whose bird doesn't run yet. If the bird was stopped, the request
    /// fails. If another bird has the name now, the request is executed again.
    fn check_start(&mut self, name: &BirdName, hash: u64, key: Key, birth: Dot) {
        if self.ownership.unplaced.contains(name)
            && self.is_winner(name, birth)
            && self.may_decide(name, hash)
        {
            // No remaining nest can run the bird. The start still succeeds: the bird is in the
            // registry, and hatches once a suitable nest joins.
            return self.finish_start(name, key, birth);
        }
        let hatches = self.instances.bird(name).is_some_and(|bird| bird.birth == birth);
        if hatches || self.registry.is_alive(name, birth) || !self.may_decide(name, hash) {
            return;
        }
        let is_bereaved = self.requests.served(name, key).is_some_and(|it| it.kin == Kin::Bereaved);
        if self.registry.winner_birth(name).is_some() && !is_bereaved {
            // Another bird has got the name in the meantime. With `or_get`, the user may accept
            // that bird.
            return self.decide_start(name, key);
        }
        let outcome = self.hatch_failed("it was stopped before it hatched");
        self.answer(name, key, outcome, None);
    }

    /// Notes that this bird was stopped. The request that started it has had an effect, so it must
    /// not be told that the name is taken, even if another bird gets the name first.
    pub(crate) fn note_start_stopped(&mut self, name: &BirdName, birth: Dot) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            if let Some(served) = self.requests.served_mut(name, key)
                && served.kin == Kin::Starter
            {
                served.kin = Kin::Bereaved;
            }
        }
    }

    /// Answers one start request, because the bird has hatched.
    fn finish_start(&mut self, name: &BirdName, key: Key, op: Dot) {
        let Some(served) = self.requests.served(name, key) else { return };
        let fresh = served.kin != Kin::Finder;
        self.answer(name, key, Outcome::Started { fresh }, Some(op));
    }

    /// Reports success to all start requests that wait for this bird. The bird has hatched, but may
    /// already have ended.
    pub(crate) fn finish_starts(&mut self, name: &BirdName, birth: Dot) {
        for (key, op) in self.open_starts(name, birth).collect::<Vec<_>>() {
            self.finish_start(name, key, op);
        }
    }

    /// Fails all start requests that wait for this bird, because its first hatch failed. `op` is
    /// the operation that freed the name, if this nest issued it.
    pub(crate) fn fail_start(
        &mut self,
        name: &BirdName,
        birth: Dot,
        op: Option<Dot>,
        reason: &str,
    ) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            let outcome = self.hatch_failed(reason);
            self.answer(name, key, outcome, op);
        }
    }

    /// Answers all start requests that wait for this bird, because a bird of `species` has the name.
    pub(crate) fn refuse_starts(
        &mut self,
        name: &BirdName,
        birth: Dot,
        op: Option<Dot>,
        species: SpeciesId,
    ) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            let outcome = match self.requests.served(name, key).map(|it| &it.request.wish) {
                Some(Wish::Start { species: wanted, or_get: true, .. }) if *wanted == species => {
                    Outcome::Started { fresh: false }
                }
                _ => Outcome::AlreadyExists { species },
            };
            self.answer(name, key, outcome, op);
        }
    }

    fn hatch_failed(&self, reason: &str) -> Outcome {
        let end = reason.floor_char_boundary(MAX_REASON);
        Outcome::HatchFailed { reason: reason.get(..end).unwrap_or(reason).to_owned() }
    }

    /// Whether this bird was started but has never hatched, as far as this nest knows.
    pub(crate) fn is_unhatched(&self, name: &BirdName, birth: Dot) -> bool {
        match self.instances.bird(name).filter(|bird| bird.birth == birth) {
            Some(bird) => bird.is_unhatched(),
            None => self.is_start_open(name, birth),
        }
    }

    pub(super) fn stages(&self, name: &BirdName) -> impl Iterator<Item = (Key, Stage)> + use<'_> {
        let all = self.requests.served.get(name).into_iter().flatten();
        all.map(|(key, served)| (*key, served.stage))
    }

    /// The start requests that wait for this bird to hatch, each with its registry operation. Two
    /// nests must hold that operation before the request is answered.
    fn open_starts(
        &self,
        name: &BirdName,
        birth: Dot,
    ) -> impl Iterator<Item = (Key, Dot)> + use<'_> {
        self.stages(name).filter_map(move |(key, stage)| match stage {
            Stage::Hatching(op, b) if b == birth => Some((key, op)),
            _ => None,
        })
    }

    /// Whether a start request waits for this bird to hatch for the first time.
    pub(crate) fn is_start_open(&self, name: &BirdName, birth: Dot) -> bool {
        self.open_starts(name, birth).next().is_some()
    }

    /// Whether a start or revive request is waiting for this bird to hatch.
    pub(crate) fn is_hatch_awaited(&self, name: &BirdName) -> bool {
        self.stages(name)
            .any(|(_, stage)| matches!(stage, Stage::Hatching(..) | Stage::Reviving(..)))
    }

    pub(crate) fn is_being_started(&self, name: &BirdName, birth: Dot) -> bool {
        self.open_starts(name, birth).any(|(_, op)| op.origin == self.io.id())
    }

    /// True if it is certain that this bird has never hatched on any nest. That requires that its
    /// start request is still unanswered, and that the nest that executed the request is still a
    /// member.
    pub(crate) fn is_first_hatch(&self, name: &BirdName, birth: Dot) -> bool {
        self.io.view().member(birth.origin).is_some() && self.is_start_open(name, birth)
    }

    /// Whether this nest has executed a revive request for this bird, and the bird has yet to
    /// hatch.
    pub(crate) fn is_being_revived(&self, name: &BirdName) -> bool {
        let removed = |stage| matches!(stage, Stage::Reviving(op, _) if op.origin == self.io.id());
        self.stages(name).any(|(_, stage)| removed(stage))
    }

    /// Drops requests whose deadlines have passed. Also drops stored answers once no more copies of
    /// their requests can arrive.
    pub(crate) fn forget_late_requests(&mut self) {
        let (now, view) = (self.io.now(), self.io.view());
        for (_, asker) in &mut self.requests.askers {
            asker.answered.retain(|_, (until, _)| *until > now);
            asker.delegated.retain(|_, (until, _)| *until > now);
        }
        let is_member = |id: &NestId| view.member(*id).is_some();
        self.requests.askers.retain(|id, asker| !asker.answered.is_empty() || is_member(id));
        let is_late =
            |all: &LiteMap<Key, Box<Served>>| all.values().any(|served| served.deadline <= now);
        let late = self.requests.served.iter().filter(|(_, all)| is_late(all));
        self.dirty.extend(late.map(|(name, _)| name.clone()));
    }

    pub(crate) fn wait(&mut self, name: &BirdName, key: Key, stage: Stage) {
        if let Some(served) = self.requests.served_mut(name, key) {
            served.stage = stage;
            self.dirty.insert(name.clone());
        }
    }
}
