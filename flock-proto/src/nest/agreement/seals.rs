//! Seals: how nests confirm a view and report which birds they run.
//!
//! When a nest enters a view, it sends a *seal* to every other member. The seal contains the
//! sender's version vector, or just a digest of the vector. It also lists the birds that the sender
//! must hand over to the receiver.
//!
//! A nest is *settled* once it has a seal for its view from every other member, and its registry
//! has caught up with their version vectors. A settled nest knows about every running instance of
//! the birds that it owns.
//!
//! When the view changes, a nest may gain ranges of the hash ring. It can't hatch or stop birds in
//! these ranges until it is settled. A nest that has just come up has gained all its ranges, so it
//! can't hatch or stop any bird yet. If a member is frozen, the wait lasts until that member is
//! declared dead, which takes about 6 seconds.
//!
//! Asking only the previous owner of a range wouldn't be enough. If two nests join at the same
//! time, each may believe that it owns the range. Neither would hear of the other, and both could
//! hatch the same bird.

use std::sync::Arc;

use crate::nest::agreement::Agreement;
use crate::nest::agreement::outgoing::Draft;
use crate::nest::io::Io;
use crate::nest::io::peers::Peers;
use crate::nest::owners::owner_of;
use crate::nest::replication::Replication;
use crate::registry::{Registry, Vector};
use crate::wire::{Executed, Frame, Listed, Ready, Seal, SealPart};
use crate::{BirdName, Fence, NestId, NestState, View};

/// Maximum number of `SealPart` messages that may precede one `Seal` message. That is enough for
/// many million birds. Further messages are ignored, to limit memory.
const MAX_PARTS: u32 = 16_384;

/// What has arrived of a seal in parts. The peer's `Seal` message completes it.
#[derive(Debug, Default)]
pub(crate) struct PartialListing {
    seal: u64,
    parts: u32,
    has_birds: bool,
    /// Whether a part with birds has arrived while this nest had another view than now.
    is_void: bool,
}

/// What a new owner must know about its names, but can't read from the registry: the requests that
/// were already executed, and the fencing tokens that new instances must exceed.
#[derive(Debug)]
pub(crate) struct OwnershipHistory {
    pub(crate) executed: Vec<Executed>,
    pub(crate) highest_fences: Vec<(BirdName, Fence)>,
}

/// What this nest remembers of a peer's last `Seal` message (the message that confirms a view).
#[derive(Debug)]
pub(crate) struct Sealed {
    /// True if the peer has confirmed the current view. Only a confirmation received after this
    /// nest entered the view counts. An older one may name the same members, but its list of birds
    /// may be out of date.
    pub(crate) is_current: bool,
    /// Messages up to this sequence number are late.
    seq: u64,
    /// The number of the peer's last earlier seal that [counted](Self::last_counted) in this view.
    counted_before: u64,
    /// The peer's version vector, if the peer was ahead of this nest when the message arrived. The
    /// confirmation counts only after this nest has caught up with the vector.
    pub(crate) vector: Option<Vector>,
    /// True if the peer has birds to hand over to this nest, and is waiting for this nest's `Ready`
    /// message.
    awaits_ready: bool,
    /// True if the peer has asked for this nest's confirmation, so it may lack it.
    pub(super) wants_ours: bool,
    /// Whether the peer had caught up with the version vector `LateOps::required` when it confirmed
    /// the view.
    pub(super) is_informed: bool,
}

impl Sealed {
    /// The number of the peer's last seal that counts, or 0. A seal counts if it is for this view,
    /// and this nest has all operations that preceded it. Without those, a bird that has ended would
    /// look like one that must hatch, because the seal doesn't list it.
    fn last_counted(&self, registry: &Registry) -> u64 {
        let counts = self.is_current && Agreement::knows_all(registry, self);
        if counts { self.seq } else { self.counted_before }
    }

    /// Stops this seal and all earlier ones from counting.
    pub(super) const fn discard(&mut self) {
        self.is_current = false;
        self.counted_before = 0;
    }
}

/// The members that are new in a hash ring.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrivals {
    pub(crate) any: bool,
    /// Whether some of them were up already, which means that a partition has healed.
    pub(crate) from_partition: bool,
    /// Whether some of them may have run this nest's birds. A nest has none during its first join.
    pub(crate) has_rivals: bool,
}

/// What has become of a peer's `Seal` message.
#[derive(Debug)]
pub(crate) enum Received {
    /// It was late or incomplete.
    Ignored,
    /// The peer must send it again, with its version vector.
    LacksVector,
    /// The seal is stored, but doesn't confirm the current view.
    ForOtherView,
    Current(Confirmation),
}

/// A peer's confirmation of the current view.
#[derive(Debug)]
pub(crate) struct Confirmation {
    pub(crate) seq: u64,
    /// The birds that the peer must hand over to this nest, apart from those in earlier parts.
    pub(crate) listing: Vec<Listed>,
    /// The peer's last operation, if this nest lacks operations that the peer has.
    pub(crate) after: Option<u64>,
    pub(crate) wants_reply: bool,
}

impl Agreement {
    /// The members that must confirm this view with a `Seal` message: all others, except joining
    /// ones.
    pub(crate) fn sealing(peers: &Peers) -> impl Iterator<Item = NestId> + '_ {
        let others = peers.view.members().iter().filter(|member| member.id != peers.id);
        others.filter(|member| member.state != NestState::Joining).map(|member| member.id)
    }

    /// Whether this nest needs another `Seal` message from this peer. There are four possible
    /// reasons:
    ///
    /// - The peer hasn't confirmed this view.
    /// - This nest is waiting for the peer to prune dead nests from its version vector.
    /// - The peer's last confirmation predates some late registry operations (see `late_ops.rs`).
    /// - It predates the diversion of a bird to this nest.
    pub(crate) fn is_seal_wanted(
        &self,
        registry: &Registry,
        replication: &Replication,
        of: NestId,
    ) -> bool {
        let settled = self.is_complete();
        let seal = self.seals.get(&of);
        seal.is_none_or(|seal| {
            !seal.is_current || (!settled && replication.is_behind(registry, of))
        }) || self.is_uninformed(of)
            || self
                .awaited
                .get(&of)
                .is_some_and(|after| !self.has_sealed_after(registry, of, *after))
    }

    /// Whether nest `id` has confirmed the view with a seal whose number exceeds `after`, and this
    /// nest has the operations that preceded that seal.
    pub(crate) fn has_sealed_after(&self, registry: &Registry, id: NestId, after: u64) -> bool {
        self.seals.get(&id).is_some_and(|seal| seal.last_counted(registry) > after)
    }

    /// Keeps asking nest `from` for a seal whose number exceeds `after`.
    pub(crate) fn await_seal(&mut self, from: NestId, after: u64) {
        self.awaited.insert(from, after);
    }

    /// Stops waiting for the seals that have arrived with their operations. Returns whether there
    /// were any. A name that needs an even later seal calls `await_seal` again when it is checked.
    #[inline]
    pub(crate) fn take_awaited_seals(&mut self, registry: &Registry) -> bool {
        if self.awaited.is_empty() {
            return false;
        }
        let mut awaited = std::mem::take(&mut self.awaited);
        let before = awaited.len();
        awaited.retain(|id, after| !self.has_sealed_after(registry, *id, *after));
        self.awaited = awaited;
        self.awaited.len() < before
    }

    /// Whether all members have confirmed the view. Unlike `is_complete`, this waits for them even
    /// if this nest has gained no name in the view.
    pub(crate) fn is_confirmed(
        &self,
        peers: &Peers,
        registry: &Registry,
        replication: &Replication,
    ) -> bool {
        !Self::sealing(peers).any(|id| self.is_waited_for(registry, replication, id))
    }

    /// Whether this member is new, and has yet to confirm a view.
    pub(crate) fn is_newcomer(&self, id: NestId) -> bool {
        self.newcomers.contains(&id)
    }

    /// Whether nest `from` has already delivered a `Seal` message with sequence number `seq` or
    /// higher.
    fn is_late(&self, from: NestId, seq: u64) -> bool {
        self.seals.get(&from).is_some_and(|last| last.seq >= seq)
    }

    /// Counts a part of a seal. Returns whether its birds are listed for the current view.
    pub(crate) fn on_seal_part(&mut self, peers: &Peers, from: NestId, part: &SealPart) -> bool {
        // Ignore lists of birds from unknown nests. If the sender is gone, its list would stay in
        // memory forever. If the sender is new, it will send the list again.
        let is_known = peers.is_present(from);
        if self.is_late(from, part.seal) || !is_known {
            return false;
        }
        let so_far = self.parts.entry(from).or_default();
        if part.part == 0 {
            *so_far = PartialListing { seal: part.seal, ..PartialListing::default() };
        }
        // Ignore the part if an earlier part of the same list was lost.
        if (so_far.seal, so_far.parts) != (part.seal, part.part) || part.part >= MAX_PARTS {
            return false;
        }
        so_far.parts += 1;
        if part.listing.is_empty() {
            return false;
        }
        so_far.has_birds = true;
        so_far.is_void |= part.view != peers.view.fingerprint();
        !so_far.is_void
    }

    /// Takes what has arrived before a `Seal` message. Returns `None` if a part was lost.
    fn take_parts(&mut self, from: NestId, seal: &Seal) -> Option<PartialListing> {
        let parts = self.parts.remove(&from).filter(|parts| parts.seal == seal.seq);
        Some(parts.unwrap_or_default()).filter(|parts| parts.parts == seal.parts)
    }

    /// Checks whether all other members have confirmed the view. If so, this nest may hatch and
    /// stop its newly owned birds. It then sends `Ready` to the nests that still run any of these
    /// birds, which starts the hand-over.
    ///
    /// Returns `true` if names that had to wait must be checked again.
    #[inline]
    pub(crate) fn check_settled(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        replication: &Replication,
    ) -> bool {
        if self.newcomers.iter().any(|id| self.is_waited_for(registry, replication, *id)) {
            return false;
        }
        let mut releases = self.drop_sealed_newcomers(registry, replication);
        self.check_late_ops(io.view(), &io.config, registry);
        if !self.gained.is_empty() {
            if Self::sealing(io.peers())
                .any(|id| self.is_waited_for(registry, replication, id) || self.is_uninformed(id))
            {
                return releases;
            }
            self.late_ops.required = None;
            let gained = std::mem::take(&mut self.gained).arcs(io.view(), registry.records());
            self.unchecked.extend(gained.iter().flat_map(|arc| arc.ranges()));
            releases = true;
        }
        self.send_ready(io, registry);
        releases
    }

    /// Whether this nest is still waiting for nest `id`. It needs that nest's confirmation of the
    /// view, and all registry operations that the nest had when it confirmed. Until then, newly
    /// owned birds can't be hatched or stopped.
    fn is_waited_for(&self, registry: &Registry, replication: &Replication, id: NestId) -> bool {
        self.seals.get(&id).is_none_or(|seal| {
            !seal.is_current || !Self::knows_all(registry, seal)
                // This nest has pruned dead nests from its version vector, but nest `id` hasn't
                // yet. Wait until `id` has pruned them too and has rewritten their registry
                // records.
                || replication.is_behind(registry, id)
        })
    }

    /// Whether this nest has all registry operations that nest `id` had at its last `Seal` message.
    pub(crate) fn has_caught_up_with(&self, registry: &Registry, id: NestId) -> bool {
        self.seals.get(&id).is_none_or(|seal| Self::knows_all(registry, seal))
    }

    /// Whether this nest has all registry operations that the peer had when it sent `seal`.
    fn knows_all(registry: &Registry, seal: &Sealed) -> bool {
        seal.vector.as_ref().is_none_or(|vector| registry.vector().covers_all(vector))
    }

    /// Removes the members that have confirmed this view from the list of new members. Returns
    /// `true` if that has emptied the list.
    #[inline]
    pub(crate) fn drop_sealed_newcomers(
        &mut self,
        registry: &Registry,
        replication: &Replication,
    ) -> bool {
        if self.newcomers.is_empty() {
            return false;
        }
        let mut left = std::mem::take(&mut self.newcomers);
        left.retain(|id| self.is_waited_for(registry, replication, *id));
        self.newcomers = left;
        self.late_ops.seen = None;
        self.newcomers.is_empty()
    }

    /// Returns the next batch of newly owned names, whose birds may have to hatch
    /// here. A joining nest may gain hundreds of thousands of names, and must answer heartbeats
    /// between the batches.
    #[inline]
    pub(crate) fn next_gained_names(&mut self, io: &mut Io, registry: &Registry) -> Vec<BirdName> {
        let mut gained = Vec::new();
        if self.unchecked.is_empty() {
            return gained;
        }
        let view = io.view();
        let is_mine = |name: &BirdName| owner_of(view, registry, name) == Some(view.me());
        let mut room = registry.span_of(io.budget);
        let mut visited = 0;
        while room > 0
            && let Some((from, to)) = self.unchecked.pop_front()
        {
            let last = to.min(from.saturating_add(room));
            room -= last - from;
            gained.extend(registry.names_in(from..=last).inspect(|_| visited += 1).filter(is_mine));
            if last < to {
                self.unchecked.push_front((last + 1, to));
            }
        }
        io.budget = io.budget.saturating_sub(visited);
        gained
    }

    /// Sends `Ready` to the peers that are waiting to hand birds over to this nest.
    #[inline]
    fn send_ready(&mut self, io: &mut Io, registry: &Registry) {
        // Send `Ready` only after catching up with the version vector in the peer's `Seal` message.
        // Otherwise this nest might lack a bird's record, conclude that the bird was stopped, and
        // reject it.
        let is_due =
            |seal: &Sealed| seal.is_current && seal.awaits_ready && Self::knows_all(registry, seal);
        let due = self.seals.iter().filter(|(_, seal)| is_due(seal));
        for (id, seq) in due.map(|(id, seal)| (*id, seal.seq)).collect::<Vec<_>>() {
            if let Some(seal) = self.seals.get_mut(&id) {
                seal.awaits_ready = false;
            }
            io.send(id, &Frame::Ready(Ready { view: io.view().fingerprint(), seal: seq }));
        }
    }

    /// Records a peer's `Seal` message.
    pub(crate) fn receive_seal(
        &mut self,
        io: &Io,
        registry: &Registry,
        replication: &mut Replication,
        from: NestId,
        seal: Seal,
    ) -> Received {
        if self.is_late(from, seal.seq) {
            return Received::Ignored;
        }
        let peers = io.peers();
        self.received.insert(from, seal.seq);
        let Some(parts) = self.take_parts(from, &seal) else {
            // A part of the list of birds was lost, or two lists came by different routes and got
            // mixed. The sender can't know that. So this nest marks the previous seal as outdated,
            // which makes it ask for a new one. Birds that the previous seal has listed needn't wait.
            if let Some(last) = self.seals.get_mut(&from) {
                last.counted_before = last.last_counted(registry);
                last.is_current = false;
                last.seq = seal.seq - 1;
            }
            return Received::Ignored;
        };
        self.knowledge.insert(from, seal.known);
        let same = seal.known == registry.vector_digest();
        if !same && seal.vector.is_none() {
            // The sender sent only a digest, because it assumed that both version vectors are
            // equal. They aren't, so request another `Seal` message with the full vector.
            return Received::LacksVector;
        }
        replication.note_known(peers, registry, from, seal.vector.as_ref().filter(|_| !same));
        let is_recent = self.pause.is_none_or(|pause| pause.precedes(&seal));
        let Seal { view, seq, wanted, vector, listing, .. } = seal;
        let vector = vector.filter(|v| !same && !registry.vector().covers_all(v));
        let after = vector.as_ref().map(|vector| vector.seq(from));
        // A `Seal` message for another view never counts. If this nest enters that view later, it
        // requests a new message.
        let is_current = view == peers.view.fingerprint() && is_recent && !parts.is_void;
        let required = self.late_ops.required.as_ref();
        let is_informed = required.is_none_or(|required| replication.has_all(from, required));
        let counted_before = self.seals.get(&from).map_or(0, |last| last.last_counted(registry));
        let sealed = Sealed {
            is_current,
            is_informed,
            seq,
            counted_before,
            vector,
            awaits_ready: parts.has_birds || !listing.is_empty(),
            wants_ours: wanted,
        };
        self.seals.insert(from, sealed);
        if is_current {
            Received::Current(Confirmation { seq, listing, after, wants_reply: wanted })
        } else {
            Received::ForOtherView
        }
    }

    /// Takes the seal to nest `to` that has begun, or else begins one.
    pub(crate) fn take_draft(&mut self, to: NestId) -> Draft {
        self.outgoing.take_draft(to, self.received.get(&to).copied().unwrap_or(0))
    }

    /// Confirms the current view to nest `to`. `listing` has the birds that the draft's parts lack.
    pub(crate) fn finish_seal(
        &mut self,
        io: &mut Io,
        (registry, replication): (&Registry, &Replication),
        to: NestId,
        mut draft: Draft,
        listing: Vec<Listed>,
        past: &OwnershipHistory,
    ) {
        let most = io.config.listed_at_once.max(1);
        for executed in past.executed.chunks(most).map(<[_]>::to_vec) {
            draft.send_part(io, to, SealPart { executed, ..SealPart::default() });
        }
        for highest_fences in past.highest_fences.chunks(most).map(<[_]>::to_vec) {
            draft.send_part(io, to, SealPart { highest_fences, ..SealPart::default() });
        }
        self.outgoing.finish(io.now(), to, &draft, listing.len());
        // If the peer lacks the vector, it asks for the whole seal again. That is too costly for a long one.
        let omits_vector = draft.parts == 0 && self.has_same_operations(registry, to);
        let seal = Seal {
            view: io.view().fingerprint(),
            seq: draft.seq,
            wanted: draft.insists || self.is_seal_wanted(registry, replication, to),
            known: registry.vector_digest(),
            vector: (!omits_vector).then(|| registry.vector().clone()),
            listing,
            parts: draft.parts,
            received: draft.received,
        };
        io.send(to, &Frame::Seal(seal));
    }

    /// Starts the agreement on a new hash ring: records the hash ranges that this nest has gained,
    /// and invalidates the received `Seal` and `Ready` messages.
    pub(crate) fn begin_agreement(&mut self, peers: &Peers, before: &Arc<View>) -> Arrivals {
        self.gained.add(before, &peers.view);
        let is_new = |id: &NestId| {
            before.member(*id).is_none_or(|member| member.state == NestState::Joining)
                || self.newcomers.contains(id)
        };
        self.newcomers = Self::sealing(peers).filter(is_new).collect();
        self.mark_seals_outdated();
        // Forget which nests are ready to take over birds. They may not be ready in this view, even
        // if it has the same members as an earlier one.
        //
        // The next `Seal` messages request new `Ready` messages. A delayed old `Ready` is
        // recognized by its sequence number and ignored.
        self.ready.clear();
        self.entered = self.outgoing.last_seq();
        self.outgoing.forget_all();
        self.parts.iter_mut().for_each(|(_, parts)| parts.is_void |= parts.has_birds);
        let from_other_side = self.from_other_side.len();
        self.from_other_side.retain(|id| !self.newcomers.contains(id));
        Arrivals {
            any: !self.newcomers.is_empty(),
            from_partition: self.from_other_side.len() < from_other_side,
            has_rivals: self.newcomers.iter().any(|id| self.rivals.contains(id)),
        }
    }

    /// The members from which this nest needs another `Seal` message.
    pub(crate) fn lacking_seals(
        &self,
        peers: &Peers,
        registry: &Registry,
        replication: &Replication,
    ) -> Vec<NestId> {
        Self::sealing(peers).filter(|&id| self.is_seal_wanted(registry, replication, id)).collect()
    }

    /// Discards the confirmation of nest `from` if that nest was ready. Returns whether it was.
    pub(crate) fn discard_seal(&mut self, from: NestId) -> bool {
        let was_ready = self.ready.remove(&from);
        let Some(seal) = self.seals.get_mut(&from).filter(|_| was_ready) else { return false };
        seal.discard();
        true
    }

    /// Records that nest `from` can take over birds. Returns `false` if that was known, or if the
    /// message is for another view.
    pub(crate) fn accept_ready(&mut self, view: &View, from: NestId, ready: &Ready) -> bool {
        let is_current = ready.seal > self.entered && ready.view == view.fingerprint();
        is_current && self.ready.insert(from)
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;
    use crate::nest::agreement::seals::*;

    #[test]
    fn a_seal_that_lacks_a_part_is_requested_again_although_an_earlier_one_was_whole() {
        let io = Io::with_peers(1, Config::default());
        let registry = io.registry();
        let mut replication = Replication::default();
        let mut agreement = Agreement::default();
        let peer = NestId(1);
        // The second seal is overtaken by the third, whose part is lost.
        for (seq, parts, is_wanted) in [(1, 0, false), (3, 1, true), (2, 0, true), (4, 0, false)] {
            let seal = Seal {
                view: io.view().fingerprint(),
                seq,
                wanted: false,
                known: registry.vector_digest(),
                vector: None,
                listing: Vec::new(),
                parts,
                received: 0,
            };
            agreement.receive_seal(&io, &registry, &mut replication, peer, seal);
            assert_eq!(agreement.is_seal_wanted(&registry, &replication, peer), is_wanted, "{seq}");
            // The birds that the first seal has listed need no further one.
            assert!(agreement.has_sealed_after(&registry, peer, 0), "{seq}");
        }
    }
}
