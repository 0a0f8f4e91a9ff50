//! The requests that this nest works on because it owns their names, and the answers that it
//! remembers for duplicates. `birds/execution.rs` executes the requests.

use std::collections::BTreeMap;
use std::time::Duration;

use litemap::LiteMap;

use crate::collections::name_sets::NameList;
use crate::nest::io::peers::Peers;
use crate::nest::owners::owner_of;
use crate::nest::requests::{Context, Requests};
use crate::wire::{Action, Executed, Frame, Header, MAX_HOPS, Outcome, Request, Response};
use crate::{BirdName, Dot, NestId, SpeciesId, Time, View, wire};

/// How many requests this nest handles at a time. Further requests are dropped, and the nests that
/// sent them retry.
pub(super) const MAX_INCOMING: usize = 1 << 20;

/// The longest deadline that is accepted from another nest. Without this limit, a wrong value would
/// keep a request in memory for ever.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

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
pub(crate) struct IncomingRequest {
    pub(crate) request: Request,
    hops: u8,
    pub(crate) deadline: Time,
    /// When the request came to this nest.
    pub(super) arrived: Time,
    /// Whether executing the request needs the requesting nest's permission, because another nest
    /// may have a duplicate.
    pub(crate) needs_claim: bool,
    pub(crate) stage: Stage,
    /// True for a start request that another nest has already executed, with the requester's
    /// permission, and then forwarded here. This nest only hatches the bird and answers.
    pub(crate) delegated: bool,
    /// For a start request that waits for a hatch: how the request is related to that bird.
    pub(crate) start_role: StartRole,
    /// Filters out stale permissions. This nest numbers its `Claims` messages, and each reply
    /// repeats the number. A reply numbered below `first_claim` belongs to an earlier copy of this
    /// request.
    pub(super) first_claim: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartRole {
    /// Another request has started the bird.
    Found,
    /// This request has started the bird.
    Created,
    /// This request has started the bird, and somebody has stopped it since.
    CreatedThenStopped,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stage {
    /// The request hasn't been executed. Either this nest doesn't know yet which instances of the
    /// bird run, or it waits for the requesting nest's permission.
    New,
    /// The request waits for a bird to hatch. Contains the operation that wrote the bird's record,
    /// and the one that started the bird.
    Hatching(Dot, Dot),
    /// The request waits for a bird to hatch again after too many crashes.
    Reviving {
        /// The operation that revived the bird.
        op: Dot,
        birth: Dot,
        /// False for a retry that found the bird not grounded. Such a bird may never have been
        /// grounded, so it keeps its standby checkpoint.
        was_grounded: bool,
    },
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

/// How a request has come to this nest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestSource {
    /// The nest whose user made the request.
    pub(super) origin: NestId,
    pub(super) hops: u8,
    /// True if no other nest can have executed a copy of the request: see `claims.rs`.
    pub(super) first: bool,
}

/// The state for deduplicating the requests from one nest.
#[derive(Debug, Default)]
pub(crate) struct RequesterState {
    /// The ID of the requester's oldest pending request. All requests with lower IDs were answered
    /// or have timed out.
    oldest: u64,
    /// The earliest time at which a relayed request may make this nest resend registry operations.
    /// Resending is rate-limited, because the operations can take megabytes.
    resend_after: Option<Time>,
    /// Recent answers, kept to answer duplicate requests.
    pub(super) answered: BTreeMap<u64, Answered>,
}

#[derive(Debug)]
pub(super) struct Answered {
    pub(super) until: Time,
    pub(super) response: Response,
    /// Set if the request has started or stopped a bird.
    pub(super) executed: Option<Executed>,
}

impl Requests {
    pub(crate) fn on_requests(
        &mut self,
        cx: &mut Context<'_>,
        header: &Header,
        requests: wire::Requests,
    ) {
        let wire::Requests { origin, hops, known, oldest, requests } = requests;
        let requester = self.requesters.entry(origin).or_default();
        if header.author == origin && hops == 0 {
            cx.replication.note_acked(origin, known);
            // A request that was relayed despite a direct link suggests that this link drops frames. So
            // the next response resends the unacknowledged registry operations.
            let is_detour = header.hops > 0 && cx.io.peers().is_linked(origin);
            if is_detour && requester.resend_after.is_none_or(|after| after <= cx.io.now()) {
                requester.resend_after = Some(cx.io.now() + cx.io.config.retry_every / 2);
                cx.replication.forget_in_flight(origin);
            }
        }
        if requester.oldest < oldest {
            requester.oldest = oldest;
            requester.answered = requester.answered.split_off(&oldest);
        }

        // If nests differ in species or labels, a name changes owners without any seal. Another
        // owner may then have answered a retry, however young this copy is.
        let first = hops == 0
            && cx.io.view().is_uniform()
            && cx.io.wall_time().since(header.stamp.time()) < cx.io.config.retry_every;
        for request in requests {
            self.on_request(cx, RequestSource { origin, hops, first }, request);
        }
    }

    /// Handles a request for a name that this nest may own.
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        source: RequestSource,
        request: Request,
    ) {
        let RequestSource { origin, hops, first } = source;
        let (name, key) = (request.name.clone(), (origin, request.id));
        if let Some(incoming) = self.incoming_mut(&name, key) {
            // This is a retry, and another nest may have executed one. Ask the requesting nest
            // again for permission, because the `Claims` message or its reply may have been lost.
            incoming.request.again |= request.again;
            self.claim_later(&name, key);
            return cx.dirty.insert(name);
        }
        // This may be a copy of a request that was already answered. Such a copy must not be
        // carried out again.
        if origin == cx.io.id() {
            if self.outgoing.get(request.id).is_none_or(|outgoing| outgoing.is_held) {
                return;
            }
        } else if let Some(requester) = self.requesters.get(&origin) {
            if let Some(Answered { response, .. }) = requester.answered.get(&request.id) {
                self.responses.entry(origin).or_default().push(response.clone());
                // Also ask for permission to execute the request. The requester accepts answers
                // only from the last nest that got permission. If that is a former owner of the
                // name, the requester would ignore the resent answer.
                return self.claim(cx, key, None);
            }
            if request.id < requester.oldest {
                return;
            }
        }
        if owner_of(cx.io.view(), cx.registry, &name) != Some(cx.io.id()) {
            return self.forward_request(cx, origin, hops, request);
        }
        if let Some(incoming) = self.enqueue_request(cx.io.now(), cx.dirty, origin, request) {
            (incoming.hops, incoming.needs_claim) = (hops, !first || incoming.request.again);
        }
    }

    /// Adds a new request, unless too many are open.
    pub(super) fn enqueue_request(
        &mut self,
        now: Time,
        dirty: &mut NameList,
        origin: NestId,
        request: Request,
    ) -> Option<&mut IncomingRequest> {
        if self.incoming_count >= MAX_INCOMING {
            return None;
        }
        self.incoming_count += 1;
        dirty.insert(request.name.clone());
        let (key, deadline) = ((origin, request.id), now + request.remaining.min(MAX_TIMEOUT));
        let all = self.incoming.get_or_insert_with(&request.name, || LiteMap::with_capacity(1));
        let incoming = IncomingRequest {
            request,
            hops: 0,
            deadline,
            arrived: now,
            needs_claim: true,
            stage: Stage::New,
            delegated: false,
            start_role: StartRole::Created,
            first_claim: self.claims_sent + 1,
        };
        Some(all.entry(key).or_insert(Box::new(incoming)))
    }

    fn forward_request(&self, cx: &mut Context<'_>, origin: NestId, hops: u8, request: Request) {
        let Some(owner) = owner_of(cx.io.view(), cx.registry, &request.name) else { return };
        let hops = hops.saturating_add(1);
        if hops <= MAX_HOPS && (origin != owner || !cx.io.view().is_uniform()) {
            cx.replication.flush_owner_changes(cx.io, cx.registry);
            let oldest = self.requesters.get(&origin).map_or(0, |requester| requester.oldest);
            // `known` acknowledges the owner's registry operations. Send 0, because this nest can't
            // acknowledge them on behalf of `origin`.
            let requests =
                wire::Requests { origin, hops, known: 0, oldest, requests: vec![request] };
            cx.io.send(owner, &Frame::Requests(requests));
        }
    }

    /// Notes that this bird was stopped. The request that started it has had an effect, so it must
    /// not be told that the name is taken, even if another bird gets the name first.
    pub(crate) fn note_start_stopped(&mut self, name: &BirdName, birth: Dot) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            if let Some(incoming) = self.incoming_mut(name, key)
                && incoming.start_role == StartRole::Created
            {
                incoming.start_role = StartRole::CreatedThenStopped;
            }
        }
    }

    /// Answers one start request, because the bird has hatched.
    pub(crate) fn finish_start(
        &mut self,
        cx: &mut Context<'_>,
        name: &BirdName,
        key: Key,
        op: Dot,
    ) {
        let Some(incoming) = self.incoming(name, key) else { return };
        let fresh = incoming.start_role != StartRole::Found;
        self.answer(cx, (name, key), Outcome::Started { fresh }, Some(op));
    }

    /// Reports success to all start requests that wait for this bird. The bird has hatched, but may
    /// already have ended.
    pub(crate) fn finish_starts(&mut self, cx: &mut Context<'_>, name: &BirdName, birth: Dot) {
        self.executed.note_hatched(name, birth);
        for (key, op) in self.open_starts(name, birth).collect::<Vec<_>>() {
            self.finish_start(cx, name, key, op);
        }
    }

    /// Fails all start requests that wait for this bird, because its first hatch failed. `op` is
    /// the operation that freed the name, if this nest issued it.
    pub(crate) fn fail_start(
        &mut self,
        cx: &mut Context<'_>,
        (name, birth): (&BirdName, Dot),
        op: Option<Dot>,
        reason: &str,
    ) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            let outcome = hatch_failed(reason);
            self.answer(cx, (name, key), outcome, op);
        }
    }

    /// Answers all start requests that wait for this bird, because a bird of `species` has the
    /// name.
    pub(crate) fn refuse_starts(
        &mut self,
        cx: &mut Context<'_>,
        (name, birth): (&BirdName, Dot),
        op: Option<Dot>,
        species: SpeciesId,
    ) {
        for (key, _) in self.open_starts(name, birth).collect::<Vec<_>>() {
            let outcome = match self.incoming(name, key).map(|incoming| &incoming.request.action) {
                Some(Action::Start { species: wanted, or_get: true, .. }) if *wanted == species => {
                    Outcome::Started { fresh: false }
                }
                _ => Outcome::AlreadyExists { species },
            };
            self.answer(cx, (name, key), outcome, op);
        }
    }

    pub(crate) fn stages(&self, name: &BirdName) -> impl Iterator<Item = (Key, Stage)> + use<'_> {
        let all = self.incoming.get(name).into_iter().flatten();
        all.map(|(key, incoming)| (*key, incoming.stage))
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

    pub(crate) fn is_hatch_awaited(&self, name: &BirdName) -> bool {
        self.stages(name)
            .any(|(_, stage)| matches!(stage, Stage::Hatching(..) | Stage::Reviving { .. }))
    }

    pub(crate) fn is_being_started(&self, peers: &Peers, name: &BirdName, birth: Dot) -> bool {
        self.open_starts(name, birth).any(|(_, op)| op.origin == peers.id)
    }

    /// True if it is certain that this bird has never hatched on any nest. That requires that its
    /// start request is still unanswered, and that the nest that executed the request is still a
    /// member.
    pub(crate) fn is_first_hatch(&self, view: &View, name: &BirdName, birth: Dot) -> bool {
        view.member(birth.origin).is_some() && self.is_start_open(name, birth)
    }

    /// Whether this nest has executed a revive request for this bird, and the bird has yet to
    /// hatch.
    pub(crate) fn is_being_revived(&self, name: &BirdName) -> bool {
        self.stages(name)
            .any(|(_, stage)| matches!(stage, Stage::Reviving { was_grounded: true, .. }))
    }

    /// Drops requests whose deadlines have passed. Also drops stored answers once no more copies of
    /// their requests can arrive.
    pub(crate) fn expire(&mut self, now: Time, view: &View, dirty: &mut NameList) {
        for (_, requester) in &mut self.requesters {
            requester.answered.retain(|_, answered| answered.until > now);
        }
        self.executed.expire(now);
        let is_member = |id: &NestId| view.member(*id).is_some();
        self.requesters.retain(|id, requester| !requester.answered.is_empty() || is_member(id));
        let is_late = |all: &LiteMap<Key, Box<IncomingRequest>>| {
            all.values().any(|incoming| incoming.deadline <= now)
        };
        let late = self.incoming.iter().filter(|(_, all)| is_late(all));
        dirty.extend(late.map(|(name, _)| name.clone()));
    }

    pub(crate) fn wait(&mut self, dirty: &mut NameList, name: &BirdName, key: Key, stage: Stage) {
        if let Some(incoming) = self.incoming_mut(name, key) {
            incoming.stage = stage;
            dirty.insert(name.clone());
        }
    }

    /// Whether a stop request has removed this bird's record, but hasn't been answered yet.
    pub(crate) fn is_stop_unanswered(&self, name: &BirdName) -> bool {
        self.stages(name).any(|(_, stage)| matches!(stage, Stage::Stopped(_)))
    }

    /// The keys of the requests about this name: the first, and the others. They are copied,
    /// because a step may answer a request and remove it. Usually there is only one, which needs no
    /// allocation.
    #[inline]
    pub(crate) fn keys_for(&self, name: &BirdName) -> (Option<Key>, Vec<Key>) {
        let Some(all) = self.incoming.get(name) else { return (None, Vec::new()) };
        let mut keys = all.keys().copied();
        (keys.next(), if all.len() > 1 { keys.collect() } else { Vec::new() })
    }

    pub(crate) fn pass_to_owner(&mut self, cx: &mut Context<'_>, name: &BirdName, key: Key) {
        if let Some(incoming) = self.remove(name, key) {
            self.forward_request(cx, key.0, incoming.hops, incoming.request);
        }
    }

    /// Makes sure that no copy of the start request `start` is executed any more. `key` is the
    /// request that undoes it. Returns `false` if that request is gone.
    pub(crate) fn cancel_start(&mut self, name: &BirdName, key: Key, start: u64) -> bool {
        let Some(incoming) = self.incoming(name, key) else { return false };
        let until = incoming.deadline + LATE_FOR;
        self.remove(name, (key.0, start));
        let response =
            Response { id: start, outcome: Outcome::NoSuchBird, op: None, delegated: false };
        let undone = Answered { until, response, executed: None };
        self.requesters.entry(key.0).or_default().answered.insert(start, undone);
        true
    }
}

/// The answer to a request whose bird could not hatch.
pub(crate) fn hatch_failed(reason: &str) -> Outcome {
    let end = reason.floor_char_boundary(MAX_REASON);
    Outcome::HatchFailed { reason: reason.get(..end).unwrap_or(reason).to_owned() }
}
