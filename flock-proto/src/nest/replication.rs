//! Keeps the registries of all nests equal. Received changes are returned to the caller.
//!
//! - `push.rs`: sending this nest's operations to all members.
//! - `acks.rs`: which members have them.
//! - `anti_entropy.rs`: finding and fetching lost operations.
//! - `retirement.rs`: which dead nests may be pruned from the version vector.

mod acks;
pub(super) mod anti_entropy;
mod push;
mod retirement;

use std::collections::VecDeque;

use crate::NestId;
use crate::collections::nest_map::NestMap;
use crate::nest::replication::acks::Barrier;
use crate::nest::replication::anti_entropy::CatchUp;
use crate::nest::replication::retirement::Retirement;
use crate::registry::Vector;

/// Tracks how far the registry has been replicated to each peer.
#[derive(Debug, Default)]
pub(crate) struct Replication {
    /// This nest has pushed its operations to all members up to this sequence number.
    pushed: u64,
    /// How many of the later operations are wakes and sleeps of durable birds.
    unpushed_wakes: u64,
    /// For each peer, the sequence number up to which it has acknowledged this nest's operations.
    acked: NestMap<u64>,
    /// The version vector that each other nest last reported.
    known: NestMap<Vector>,
    /// For each peer, the highest sequence number of this nest's operations sent over the current
    /// link.
    sent: NestMap<u64>,
    /// Registry operations that all members must acknowledge before a stop request can continue.
    /// Sorted by sequence number.
    barriers: VecDeque<Barrier>,
    /// Whether local users wait for answers, so that one member must acknowledge each push.
    wants_ack: bool,
    /// Selects that member, round-robin.
    ack_turn: usize,
    catch_up: CatchUp,
    retirement: Retirement,
}

impl Replication {
    pub(super) const fn pushed(&self) -> u64 {
        self.pushed
    }

    /// The sequence number up to which nest `id` has acknowledged this nest's operations.
    pub(super) fn acked_by(&self, id: NestId) -> u64 {
        self.acked.get(&id).copied().unwrap_or(0)
    }

    pub(super) fn has_all(&self, id: NestId, vector: &Vector) -> bool {
        self.known.get(&id).is_some_and(|known| known.covers_all(vector))
    }

    pub(super) fn note_acked(&mut self, id: NestId, seq: u64) {
        let acked = self.acked.entry(id).or_default();
        *acked = seq.max(*acked);
    }

    /// The sequence number up to which this nest's operations were sent to nest `id`. Counts only
    /// operations that are acknowledged, or in flight on the open link.
    pub(super) fn sent_to(&self, id: NestId) -> u64 {
        self.acked_by(id).max(self.sent.get(&id).copied().unwrap_or(0))
    }

    pub(super) fn note_sent(&mut self, id: NestId, seq: u64) {
        self.sent.insert(id, seq);
    }

    /// Forgets which operations were sent to nest `id`, because a link may have lost them.
    pub(super) fn forget_in_flight(&mut self, id: NestId) {
        self.sent.remove(&id);
    }

    /// Resets the replication progress after this nest got a new ID, whose sequence numbers
    /// restart.
    pub(super) fn forget_sent(&mut self) {
        self.pushed = 0;
        self.unpushed_wakes = 0;
        self.acked.clear();
        self.barriers.clear();
        self.ack_turn = 0;
        self.sent.clear();
    }
}
