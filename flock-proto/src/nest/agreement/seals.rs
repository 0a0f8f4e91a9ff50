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

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::collections::nest_map::NestMap;
use crate::nest::Nest;
use crate::nest::owners::owner_in;
use crate::placement::ring;
use crate::registry::Vector;
use crate::wire::{Ended, Frame, Listed, Listing, Ready, Seal};
use crate::{BirdName, NestId, NestState, View};

/// Maximum number of `Listing` messages that may precede one `Seal` message. That is enough for 16
/// million bird names. Further messages are ignored, to limit memory.
const MAX_PARTS: u32 = 4096;

/// A partly received list of the birds that a peer runs. The peer's `Seal` message completes it.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    seal: u64,
    parts: u32,
    listing: Vec<Listed>,
}

/// What this nest remembers of a peer's last `Seal` message (the message that confirms a view).
#[derive(Debug)]
pub(crate) struct Sealed {
    /// True if the peer has confirmed the current view. Only a confirmation received after this
    /// nest entered the view counts. An older one may name the same members, but its list of birds
    /// may be out of date.
    pub(crate) is_current: bool,
    seq: u64,
    /// The peer's version vector, if the peer was ahead of this nest when the message arrived. The
    /// confirmation counts only after this nest has caught up with the vector.
    pub(crate) vector: Option<Vector>,
    /// True if the peer has birds to hand over to this nest, and is waiting for this nest's `Ready`
    /// message.
    awaits_ready: bool,
    /// Whether the peer had caught up with the version vector `LateOps::required` when it confirmed
    /// the view.
    pub(super) is_informed: bool,
}

impl Nest {
    /// The members that must confirm this view with a `Seal` message: all others, except joining
    /// ones.
    fn sealing(&self) -> impl Iterator<Item = NestId> + '_ {
        let others = self.io.view().members().iter().filter(|member| member.id != self.io.id());
        others.filter(|member| member.state != NestState::Joining).map(|member| member.id)
    }

    /// Starts the agreement on a new hash ring: records the hash ranges that this nest gained,
    /// invalidates the received `Seal` messages, and sends new ones.
    pub(crate) fn enter_ring(&mut self, before: &Arc<View>, view: &View) {
        self.agreement.gained.add(before, view);
        // The moves that this ring causes don't belong to an earlier heal whose moves are done.
        self.moves.note_away(self.instances.has_birds_to_move());
        let is_new = |id: &NestId| {
            before.member(*id).is_none_or(|member| member.state == NestState::Joining)
                || self.agreement.newcomers.contains(id)
        };
        self.agreement.newcomers = self.sealing().filter(is_new).collect();
        if !self.agreement.newcomers.is_empty() {
            let strangers = self.agreement.strangers.len();
            self.agreement.strangers.retain(|id| !self.agreement.newcomers.contains(id));
            let merged = self.agreement.strangers.len() < strangers;
            if merged {
                self.moves.on_partition_ended();
                self.ownership.duplicates_until = self.io.now() + self.io.config.aftermath;
            }
            self.fences.on_reunion(&mut self.io, &mut self.instances, merged);
        }
        self.report_lost(None);
        for (_, seal) in &mut self.agreement.seals {
            seal.is_current = false;
        }
        // Keep only names that this nest still owns. The other names have new owners, which keep
        // track of the birds themselves.
        self.agreement.listed.retain(|name, _| {
            owner_in(view, &self.registry, name, name.hash64()) == Some(self.io.id())
        });
        self.on_new_owners();
        // Forget which nests are ready to take over birds. They may not be ready in this view, even
        // if it has the same members as an earlier one.
        //
        // The `Seal` messages below request new `Ready` messages. A delayed old `Ready` is
        // recognized by its sequence number and ignored.
        self.agreement.ready.clear();
        self.agreement.entered = self.agreement.seal_seq;
        for id in self.sealing().collect::<Vec<_>>() {
            self.send_seal(id);
        }
        self.resend_asks(None);
    }

    /// Makes this nest wait for new `Seal` messages if the nest `gone` disappeared before it had
    /// handed over all its birds.
    ///
    /// This nest already owns those birds, so it would otherwise hatch them at once. But their
    /// checkpoints may be on a third nest, which lists them in its next `Seal` message.
    pub(crate) fn await_checkpoints_of(&mut self, gone: NestId) {
        if !self.listed_by(gone).is_empty() {
            self.agreement.gained.add_all();
        }
    }

    pub(crate) fn send_seal(&mut self, to: NestId) {
        let wanted = self.is_seal_wanted(to);
        self.send_seal_and(to, wanted);
    }

    fn send_seal_and(&mut self, to: NestId, wanted: bool) {
        if to == self.io.id() || self.io.state() == NestState::Joining {
            return;
        }
        self.send_reminders_digest(to, true);
        self.agreement.seal_seq += 1;
        let known = self.registry.vector_digest();
        let same = self.agreement.knowledge.get(&to) == Some(&known);
        // Send a long list in parts, because it doesn't fit into one frame. If nest `to` has just
        // joined, it may own the names of half a million birds that run here.
        let most = self.io.config.listed_at_once.max(1);
        let (mut rest, mut parts) = (self.instances.listing_for(to).into_iter(), 0);
        while rest.len() > most {
            let listing = rest.by_ref().take(most).collect();
            let part = Listing { seal: self.agreement.seal_seq, part: parts, listing };
            self.io.send(to, &Frame::Listing(part));
            parts += 1;
        }
        let view_rule = self.io.view().ring().rule() as u8;
        let seal = Seal {
            view: self.io.view().fingerprint(),
            seq: self.agreement.seal_seq,
            wanted,
            known,
            vector: (!same).then(|| self.registry.vector().clone()),
            listing: rest.collect(),
            parts,
            rule: self.io.peers().profile_of(self.io.id()).map_or(0, |_| view_rule),
        };
        self.io.send(to, &Frame::Seal(seal));
    }

    /// Resends this nest's `Seal` message to each member that hasn't confirmed the view, and asks
    /// for a reply. That recovers from the loss of either nest's message.
    pub(crate) fn ask_missing_seals(&mut self) {
        for id in self.sealing().filter(|&id| self.is_seal_wanted(id)).collect::<Vec<_>>() {
            self.send_seal(id);
        }
    }

    /// Whether this nest needs another `Seal` message from this peer. There are three possible
    /// reasons:
    ///
    /// - The peer hasn't confirmed this view.
    /// - This nest is waiting for the peer to prune dead nests from its version vector.
    /// - The peer's last confirmation predates some late registry operations (see `late_ops.rs`).
    fn is_seal_wanted(&self, of: NestId) -> bool {
        let settled = self.is_settled_everywhere();
        let seal = self.agreement.seals.get(&of);
        seal.is_none_or(|seal| {
            !seal.is_current || (!settled && self.replication.is_behind(&self.registry, of))
        }) || self.is_uninformed(of)
    }

    /// Whether nest `from` has already delivered a `Seal` message with sequence number `seq` or
    /// higher.
    fn is_late(&self, from: NestId, seq: u64) -> bool {
        self.agreement.seals.get(&from).is_some_and(|last| last.seq >= seq)
    }

    pub(crate) fn on_listing(&mut self, from: NestId, part: Listing) {
        // Ignore lists of birds from unknown nests. If the sender is gone, its list would stay in
        // memory forever. If the sender is new, it will send the list again.
        let is_known = self.io.peers().is_present(from);
        if self.is_late(from, part.seal) || !is_known {
            return;
        }
        let so_far = self.agreement.parts.entry(from).or_default();
        if part.part == 0 {
            *so_far = Parts { seal: part.seal, ..Parts::default() };
        }
        // Ignore the part if an earlier part of the same list was lost.
        if (so_far.seal, so_far.parts) == (part.seal, part.part) && part.part < MAX_PARTS {
            so_far.parts += 1;
            so_far.listing.extend(part.listing);
        }
    }

    /// Reassembles the list of birds from a `Seal` message and the `Listing` messages before it.
    /// Returns `None` if a part was lost.
    fn whole_listing(&mut self, from: NestId, seal: &mut Seal) -> Option<Vec<Listed>> {
        let parts = self.agreement.parts.remove(&from).filter(|parts| parts.seal == seal.seq);
        let parts = parts.unwrap_or_default();
        let mut listing = parts.listing;
        listing.append(&mut seal.listing);
        (parts.parts == seal.parts).then_some(listing)
    }

    pub(crate) fn on_seal(&mut self, from: NestId, mut seal: Seal) {
        if self.is_late(from, seal.seq) {
            return;
        }
        let Some(listing) = self.whole_listing(from, &mut seal) else {
            // A part of the list of birds was lost. Ignore the `Seal` message: the sender will
            // resend it with the whole list.
            return;
        };
        self.agreement.knowledge.insert(from, seal.known);
        let same = seal.known == self.registry.vector_digest();
        if !same && seal.vector.is_none() {
            // The sender sent only a digest, because it assumed that both version vectors are
            // equal. They aren't, so request another `Seal` message with the full vector.
            return self.send_seal_and(from, true);
        }
        self.replication.note_known(
            self.io.peers(),
            &self.registry,
            from,
            seal.vector.as_ref().filter(|_| !same),
        );
        if seal.rule == 0 {
            self.on_old_nest(from, !self.agreement.seals.contains_key(&from));
        }
        // Until its profile arrives, the view takes the peer for version 0.1.0 and ignores all labels.
        let is_mistaken = seal.rule != 0 && self.io.peers().profile_of(from).is_none();
        let Seal { view, seq, wanted, vector, .. } = seal;
        let vector = vector.filter(|v| !same && !self.registry.vector().covers_all(v));
        let after = vector.as_ref().map(|vector| vector.seq(from));
        // A `Seal` message for another view never counts. If this nest enters that view later, it
        // requests a new message.
        let is_current = view == self.io.view().fingerprint() && !is_mistaken;
        let required = self.agreement.late_ops.required.as_ref();
        let is_informed = required.is_none_or(|required| self.replication.has_all(from, required));
        let sealed =
            Sealed { is_current, is_informed, seq, vector, awaits_ready: !listing.is_empty() };
        self.agreement.seals.insert(from, sealed);
        if is_current {
            self.apply_listing(from, listing, after.unwrap_or(0));
            if after.is_some() {
                self.replication.request_ops(&mut self.io, &self.registry, from);
            }
            if wanted {
                self.send_seal(from);
            }
        }
    }

    /// Replaces the list of birds that nest `from` runs.
    ///
    /// A bird that is missing from the new list has ended, and the sender's registry operations say
    /// why. So this nest handles the ended bird only once it has those operations, up to sequence
    /// number `after`.
    fn apply_listing(&mut self, from: NestId, mut listing: Vec<Listed>, after: u64) {
        // The new list replaces earlier reports of ended birds from the same nest. Reports that
        // contain a bird's state are kept, because each state is sent only once.
        self.agreement.early_ends.retain(|(by, ended)| *by != from || ended.left.is_some());
        // If nests have different species or labels, also keep birds that this nest doesn't own. A
        // registry record still in transit may make this nest their owner.
        let may_own = !self.io.view().is_uniform();
        listing.retain(|entry| {
            (may_own || self.owns_name(&entry.name))
                && !self.instances.was_accepted(&entry.name, from, entry.fence)
        });
        let mut over = self.listed_by(from);
        if !over.is_empty() {
            let still: BTreeSet<&BirdName> = listing.iter().map(|entry| &entry.name).collect();
            over.retain(|entry| !still.contains(&entry.name));
        }
        for entry in listing {
            self.dirty.insert(entry.name.clone());
            let listed = self.agreement.listed.get_or_insert_with(&entry.name, NestMap::new);
            listed.insert(from, entry);
        }
        let ended = |Listed { name, birth, fence }| Ended {
            name,
            birth,
            fence,
            after,
            left: None,
            hatched: false,
        };
        self.agreement.early_ends.extend(over.into_iter().map(|entry| (from, ended(entry))));
        self.finish_early_ends();
    }

    /// Checks whether all other members have confirmed the view. If so, this nest may hatch and
    /// stop its newly owned birds. It then sends `Ready` to the nests that still run any of these
    /// birds, which starts the hand-over.
    pub(crate) fn check_settled(&mut self) {
        if self.agreement.newcomers.iter().any(|id| self.is_waited_for(*id)) {
            return;
        }
        self.drop_sealed_newcomers();
        self.check_late_ops();
        if !self.agreement.gained.is_empty() {
            if self.sealing().any(|id| self.is_waited_for(id) || self.is_uninformed(id)) {
                return;
            }
            self.agreement.late_ops.required = None;
            let gained = std::mem::take(&mut self.agreement.gained)
                .arcs(self.io.view(), self.registry.records());
            self.agreement.unchecked.extend(gained.iter().flat_map(|arc| arc.ranges()));
            self.check_waiting_names();
        }
        self.send_ready();
    }

    /// Whether this nest is still waiting for nest `id`. It needs that nest's confirmation of the
    /// view, and all registry operations that the nest had when it confirmed. Until then, newly
    /// owned birds can't be hatched or stopped.
    fn is_waited_for(&self, id: NestId) -> bool {
        self.agreement.seals.get(&id).is_none_or(|seal| {
            !seal.is_current || !self.knows_all(seal)
                // This nest has pruned dead nests from its version vector, but nest `id` hasn't
                // yet. Wait until `id` has pruned them too and has rewritten their registry
                // records.
                || self.replication.is_behind(&self.registry, id)
        })
    }

    /// Whether this nest has all registry operations that the peer had when it sent `seal`.
    fn knows_all(&self, seal: &Sealed) -> bool {
        seal.vector.as_ref().is_none_or(|vector| self.registry.vector().covers_all(vector))
    }

    /// Removes the members that have confirmed this view from the list of new members.
    pub(crate) fn drop_sealed_newcomers(&mut self) {
        if self.agreement.newcomers.is_empty() {
            return;
        }
        let mut left = std::mem::take(&mut self.agreement.newcomers);
        left.retain(|id| self.is_waited_for(*id));
        self.agreement.newcomers = left;
        self.agreement.late_ops.seen = None;
        if self.agreement.newcomers.is_empty() {
            self.check_waiting_names();
        }
    }

    /// Schedules a check of the next batch of newly owned names, whose birds may have to hatch
    /// here. A joining nest may gain hundreds of thousands of names, and must answer heartbeats
    /// between the batches.
    pub(crate) fn check_gained_names(&mut self) {
        let (view, me) = (self.io.view().clone(), self.io.id());
        let mut room = self.span_of(self.io.config.gained_at_once);
        while room > 0
            && let Some((from, to)) = self.agreement.unchecked.pop_front()
        {
            let last = to.min(from.saturating_add(room));
            room -= last - from;
            let names = self.registry.names_in(from..=last);
            self.dirty.extend(
                names.filter(|name| {
                    owner_in(&view, &self.registry, name, name.hash64()) == Some(me)
                }),
            );
            if last < to {
                self.agreement.unchecked.push_front((last + 1, to));
            }
        }
    }

    /// The length of a range of hashes that contains about this many names.
    pub(crate) fn span_of(&self, names: usize) -> u64 {
        let each = u64::MAX / (self.registry.records() as u64).max(1);
        each.saturating_mul(names as u64)
    }

    /// Schedules a check of all names in the registry, to find birds that aren't running anywhere
    /// and must hatch.
    pub(super) fn check_all_names(&mut self) {
        self.check_local_names();
        self.agreement.unchecked.extend(ring::Arc::whole().ranges());
    }

    /// Sends `Ready` to the peers that are waiting to hand birds over to this nest.
    fn send_ready(&mut self) {
        // Send `Ready` only after catching up with the version vector in the peer's `Seal` message.
        // Otherwise this nest might lack a bird's record, conclude that the bird was stopped, and
        // reject it.
        let is_due = |seal: &Sealed| seal.is_current && seal.awaits_ready && self.knows_all(seal);
        let due = self.agreement.seals.iter().filter(|(_, seal)| is_due(seal));
        for (id, seq) in due.map(|(id, seal)| (*id, seal.seq)).collect::<Vec<_>>() {
            if let Some(seal) = self.agreement.seals.get_mut(&id) {
                seal.awaits_ready = false;
            }
            self.io
                .send(id, &Frame::Ready(Ready { view: self.io.view().fingerprint(), seal: seq }));
        }
    }

    pub(crate) fn on_ready(&mut self, from: NestId, ready: Ready) {
        if ready.seal > self.agreement.entered && ready.view == self.io.view().fingerprint() {
            self.agreement.ready.insert(from);
            self.dirty.extend(self.instances.away(from).cloned());
        }
    }

    /// Whether this nest may hatch and stop this bird. Assumes that this nest owns the name.
    pub(crate) fn is_settled(&self, name: &BirdName, hash: u64) -> bool {
        self.agreement.newcomers.is_empty()
            && !self.agreement.gained.contains(&self.registry, name, hash)
            && !self.may_run_on_missing_nest(name)
    }

    /// Sends the scheduled `Seal` messages. Each gives a peer an updated list of the birds that it
    /// must take over.
    pub(crate) fn send_outdated_seals(&mut self) {
        while let Some(to) = self.agreement.outdated.pop_first() {
            self.send_seal(to);
        }
    }

    /// Discards the view confirmation of nest `from`, and requests a new one. Called when that nest
    /// refuses a hand-over, because the refusal shows that the two nests have different views.
    pub(crate) fn void_seal(&mut self, from: NestId) {
        if self.agreement.ready.remove(&from)
            && let Some(seal) = self.agreement.seals.get_mut(&from)
        {
            seal.is_current = false;
            self.send_seal(from);
        }
    }
}
