//! Carries users' requests to start, stop or revive a bird to the name's owner, and the answers
//! back. `birds/execution.rs` executes them.
//!
//! - `requester.rs`: on the nest whose user made the request.
//! - `batching.rs`: sending requests and answers together.
//! - `owner.rs`: on the nest that owns the name.
//! - `delegation.rs`: start requests for birds that run on another nest.
//! - `claims.rs`: ensuring that only one of several copies of a request is carried out.
//! - `executed.rs`: telling the next owner of a name which requests were carried out.
//! - `replicated_ack.rs`: answering a request only when two nests have stored its effect on the
//!   registry.
//!
//! A request is forwarded at most three times, and its nest repeats it every 500 ms until it has an
//! answer. A start carries an idempotency key (`token`), which is stored in the bird's record. A
//! retry that finds its own key there succeeds, instead of failing because the name is taken.

mod batching;
pub(super) mod claims;
mod delegation;
pub(super) mod executed;
pub(super) mod owner;
mod replicated_ack;
pub(super) mod requester;

use std::collections::BTreeMap;

use litemap::LiteMap;

use crate::collections::deadline_queue::DeadlineQueue;
use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameList;
use crate::collections::nest_map::NestMap;
use crate::collections::request_map::RequestMap;
use crate::collections::sweep::Sweep;
use crate::nest::io::Io;
use crate::nest::replication::Replication;
use crate::nest::requests::batching::Lane;
use crate::nest::requests::executed::ExecutedRequests;
use crate::nest::requests::owner::{IncomingRequest, Key, RequesterState};
use crate::nest::requests::requester::OutgoingRequest;
use crate::registry::Registry;
use crate::wire::Response;
use crate::{BirdName, NestId, ReqId, Time};

/// The pending requests on this nest. They come from local users, or were sent here because this
/// nest owns the bird's name.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// The seed from which the idempotency tokens of this nest's requests are computed.
    token_key: u64,
    outgoing: RequestMap<OutgoingRequest>,
    outgoing_deadlines: DeadlineQueue,
    lanes: NestMap<Lane>,
    /// The requests that this nest is working on. Usually there is only one for each name.
    incoming: NameMap<LiteMap<Key, Box<IncomingRequest>>>,
    /// The number of requests in `incoming`.
    incoming_count: usize,
    /// Requests that are waiting for permission to execute, each with its bird's name. After a
    /// retry, the same request may be waiting on several nests. So each nest asks the request's
    /// sender first, and the sender lets only one of them execute it (`Claimed`).
    claimed: BTreeMap<Key, BirdName>,
    claims_sent: u64,
    requesters: NestMap<RequesterState>,
    pub(super) executed: ExecutedRequests,
    responses: NestMap<Vec<Response>>,
    /// Answers to local users, delayed until a second nest has stored the request's registry
    /// operation. The key starts with the operation's sequence number.
    held: BTreeMap<(u64, ReqId), Response>,
    /// Buffered answers, with their senders. Each answer depends on a registry operation from a
    /// third nest, and waits here until that operation arrives.
    early: Vec<(NestId, Response)>,
}

/// What [`Requests`] needs from the rest of the nest to send, forward or answer a request.
pub(crate) struct Context<'a> {
    pub(super) io: &'a mut Io,
    pub(super) registry: &'a Registry,
    pub(super) replication: &'a mut Replication,
    /// The names that `reconcile` must check next.
    pub(super) dirty: &'a mut NameList,
}

impl Requests {
    pub(super) fn new(token_key: u64) -> Self {
        Self { token_key, ..Self::default() }
    }

    /// Whether this nest has no request to execute and no answer that waits to be sent.
    pub(super) fn is_idle(&self) -> bool {
        self.incoming.is_empty() && self.held.is_empty()
    }

    /// Whether this nest is working on a request about this name.
    pub(super) fn concern(&self, name: &BirdName) -> bool {
        self.incoming.contains_key(name)
    }

    pub(super) fn open(&self) -> (usize, usize) {
        (self.outgoing.len(), self.incoming_count)
    }

    /// How many answers are kept after they were sent, to repeat them if a late copy of the request
    /// arrives.
    pub(super) fn remembered(&self) -> usize {
        self.requesters.values().map(|requester| requester.answered.len()).sum()
    }

    /// Continues a pass over the names for which this nest is handling requests.
    pub(super) fn next_names(&self, sweep: &mut Sweep, budget: &mut usize) -> Vec<BirdName> {
        sweep.next(&self.incoming, budget)
    }

    /// When the next request of a local user is repeated or times out.
    #[inline]
    pub(super) fn deadline(&self) -> Time {
        self.outgoing_deadlines.first().unwrap_or(Time::NEVER)
    }

    pub(super) fn incoming(&self, name: &BirdName, key: Key) -> Option<&IncomingRequest> {
        self.incoming.get(name)?.get(&key).map(Box::as_ref)
    }

    pub(super) fn incoming_mut(
        &mut self,
        name: &BirdName,
        key: Key,
    ) -> Option<&mut IncomingRequest> {
        self.incoming.get_mut(name)?.get_mut(&key).map(Box::as_mut)
    }

    pub(super) fn remove(&mut self, name: &BirdName, key: Key) -> Option<IncomingRequest> {
        self.claimed.remove(&key);
        let all = self.incoming.get_mut(name)?;
        let incoming = all.remove(&key)?;
        if all.is_empty() {
            self.incoming.remove(name);
        }
        self.incoming_count -= 1;
        Some(*incoming)
    }
}
