//! Decides whether this nest may hatch or stop a bird. Owning the bird's name isn't enough: this
//! nest must also know which other nests may still be running the bird.
//!
//! - `seals.rs`: the messages by which nests confirm a view and list the birds that they run.
//! - `outgoing.rs`: the seals that this nest must send, or has begun to.
//! - `elsewhere.rs`: the birds that other nests have listed.
//! - `gained.rs`: newly owned names, which must wait until all members have confirmed the view.
//! - `late_ops.rs`: registry operations that arrive late because of a partition.
//! - `pause.rs`: a pause of this process, after which the view must be confirmed again.
//! - `unreachable.rs`: nests that disappeared and may still be running.
//! - `quorum.rs`: whether this nest has the quorum that it needs to keep its birds running.

pub(super) mod elsewhere;
mod gained;
mod late_ops;
pub(super) mod outgoing;
mod pause;
pub(super) mod quorum;
pub(super) mod seals;
pub(super) mod unreachable;

use std::collections::{BTreeSet, VecDeque};

use crate::collections::nest_map::NestMap;
use crate::nest::agreement::seals::{PartialListing, Sealed};
use crate::nest::io::peers::Peers;
use crate::registry::{Registry, Vector};
use crate::{BirdName, NestId, Segment};

/// Tracks which members have confirmed this nest's view, and which of this nest's birds are still
/// running on other members.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    seals: NestMap<Sealed>,
    /// The partly received list of birds from each peer. A long list arrives in several `SealPart`
    /// messages, and ends with a `Seal` message.
    parts: NestMap<PartialListing>,
    /// The number of the last `Seal` message from each peer, even if it didn't count.
    received: NestMap<u64>,
    pause: Option<pause::Pause>,
    /// The digest of each nest's version vector, as last reported by that nest.
    knowledge: NestMap<u64>,
    /// New members that haven't confirmed the view yet.
    newcomers: BTreeSet<NestId>,
    /// Nests from the other side of a partition. A nest is added if it already belongs to a flock
    /// when this nest first sees it. It is removed when it enters the hash ring, which signals that
    /// the partition has healed.
    from_other_side: BTreeSet<NestId>,
    /// Members from the other side of a partition, whose birds may conflict with birds on this
    /// side. Unlike `from_other_side`, this excludes the members that a new nest meets during its
    /// first join, and keeps a member after it has entered the hash ring.
    rivals: BTreeSet<NestId>,
    /// Newly owned names. This nest may hatch or stop their birds only after all other members have
    /// confirmed the view.
    gained: gained::Gained,
    pub(super) outgoing: outgoing::OutgoingSeals,
    /// Newly owned hash ranges that must still be scanned for birds to hatch.
    unchecked: VecDeque<(u64, u64)>,
    /// The number of this nest's last seal when it entered the current view, used to detect stale
    /// `Ready` messages. A `Ready` echoes the sequence number of the `Seal` that it answers. It is
    /// ignored unless that number is greater than this value.
    entered: u64,
    ready: BTreeSet<NestId>,
    /// The members that have diverted birds to this nest. Each must send a seal with a sequence
    /// number above the given one, because only such a seal lists these birds.
    awaited: NestMap<u64>,
    late_ops: late_ops::LateOps,
}

impl Agreement {
    pub(super) fn has_sealed(&self, id: NestId) -> bool {
        self.seals.get(&id).is_some_and(|seal| seal.is_current)
    }

    /// Whether all other members have entered this view, apart from joining ones.
    pub(super) fn have_all_sealed(&self, peers: &Peers) -> bool {
        Self::sealing(peers).all(|id| self.has_sealed(id))
    }

    /// Whether nest `id` is known to have this nest's `Seal` message for the current view.
    pub(super) fn has_our_seal(&self, id: NestId) -> bool {
        self.seals.get(&id).is_some_and(|seal| seal.is_current && !seal.wants_ours)
    }

    /// Whether nest `owner` has sent a `Ready` message in this view, and so can take over birds.
    pub(super) fn is_ready(&self, owner: NestId) -> bool {
        self.ready.contains(&owner)
    }

    /// The version vectors that peers sent in their `Seal` messages. A peer is included only if it
    /// had registry operations that this nest lacked at the time.
    pub(super) fn sealed_vectors(&self) -> impl Iterator<Item = (NestId, &Vector)> {
        self.seals.iter().filter_map(|(id, seal)| Some((*id, seal.vector.as_ref()?)))
    }

    /// Whether this nest may hatch and stop birds under every name that it owns. True once the
    /// other members have confirmed the view.
    pub(super) fn is_complete(&self) -> bool {
        self.gained.is_empty() && self.newcomers.is_empty()
    }

    /// Whether another member may still consider itself the ring owner of this hash.
    pub(super) fn is_new_on_ring(&self, hash: u64) -> bool {
        self.gained.is_new_on_ring(hash)
    }

    /// Whether some newly owned hash ranges must still be scanned for birds to hatch.
    pub(super) fn has_unchecked(&self) -> bool {
        !self.unchecked.is_empty()
    }

    pub(super) fn note_knowledge(&mut self, id: NestId, digest: u64) {
        self.knowledge.insert(id, digest);
    }

    /// Whether nest `id` had the same version vector as this nest has now, when it last reported it.
    pub(super) fn has_same_operations(&self, registry: &Registry, id: NestId) -> bool {
        self.knowledge.get(&id) == Some(&registry.vector_digest())
    }

    /// Records that nest `id` comes from the other side of a partition: it already belonged to a
    /// flock when this nest first saw it.
    pub(super) fn note_from_other_side(&mut self, peers: &Peers, id: NestId) {
        self.from_other_side.insert(id);
        if !peers.is_first_join() {
            self.rivals.insert(id);
        }
    }

    /// Whether this member comes from the other side of a partition, and has yet to confirm a view.
    pub(super) fn is_returning(&self, id: NestId) -> bool {
        self.is_newcomer(id) && self.rivals.contains(&id)
    }

    /// Like [`Self::is_returning`], but also true before the member has entered the hash ring.
    pub(super) fn is_unmerged(&self, id: NestId) -> bool {
        self.is_returning(id) || (self.from_other_side.contains(&id) && self.rivals.contains(&id))
    }

    /// Drops the partly received lists of birds from nests that can't complete them.
    pub(super) fn keep_parts_of(&mut self, is_here: impl Fn(NestId) -> bool) {
        self.parts.retain(|id, _| is_here(*id));
    }

    /// Forgets everything that a nest has sent, because the nest is gone.
    pub(super) fn forget_member(&mut self, id: NestId) {
        self.seals.remove(&id);
        self.parts.remove(&id);
        self.outgoing.forget(id);
        self.received.remove(&id);
        self.knowledge.remove(&id);
        self.awaited.remove(&id);
        self.ready.remove(&id);
        self.newcomers.remove(&id);
        self.from_other_side.remove(&id);
        self.rivals.remove(&id);
    }

    /// Clears the state of the current view, before this nest rejoins the flock.
    pub(super) fn forget_view(&mut self) {
        self.gained = gained::Gained::default();
        self.outgoing.forget_all();
        self.newcomers.clear();
        self.from_other_side.clear();
    }

    /// The sizes of tables for work in progress: see [`Nest::sizes`](crate::Nest::sizes).
    pub(super) fn sizes(&self) -> [(&'static str, usize); 1] {
        [("partial lists", self.parts.len())]
    }

    /// Schedules a scan of all names for birds to hatch.
    pub(super) fn scan_all(&mut self) {
        self.unchecked.extend(Segment::whole().ranges());
    }

    /// Makes all names wait until the members have confirmed the view.
    pub(super) const fn confirm_again(&mut self) {
        self.gained.add_all();
    }

    /// Makes all names wait for new confirmations, although the view is the same.
    pub(super) fn discard_seals(&mut self) {
        self.mark_seals_outdated();
        self.confirm_again();
    }

    fn mark_seals_outdated(&mut self) {
        self.seals.iter_mut().for_each(|(_, seal)| seal.discard());
    }

    /// Whether all members have reported if they run this bird. Assumes that this nest owns the
    /// name.
    pub(super) fn covers(&self, registry: &Registry, name: &BirdName, hash: u64) -> bool {
        self.newcomers.is_empty() && !self.gained.contains(registry, name, hash)
    }
}
