//! Stores copies of the states of birds that run on other nests. If such a nest dies, its birds
//! continue from these copies.

#[cfg(feature = "sim")]
use std::collections::BTreeSet;

#[cfg(feature = "sim")]
use bytes::Bytes;

use crate::collections::name_map::NameMap;
use crate::nest::Nest;
use crate::nest::instances::in_transit::Snap;
use crate::registry::Record;
use crate::wire::{Checkpoint, Checkpointed, Forget, Frame, Life, Snapshot};
use crate::{BirdName, Dot, Fence, NestId, Time, Why};

/// The copy of a bird's state that this nest holds for another nest.
#[derive(Debug)]
struct Held {
    birth: Dot,
    fence: Fence,
    number: u64,
    /// The nest that runs the bird. If the runner dies, this copy may be the last one.
    runner: NestId,
    snapshot: Snapshot,
}

/// Maximum number of stored copies of one bird.
const MAX_COPIES: usize = 2;

impl Held {
    pub(crate) const fn rank(&self) -> (Fence, u64) {
        (self.fence, self.number)
    }
}

/// All copies that this nest holds for other nests.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// Usually one copy of each bird. After a partition there may be two, one from each instance.
    held: NameMap<Vec<Held>>,
    bytes: usize,
    /// When each hand-over backup expires. After handing a bird over, this nest keeps the bird's
    /// last state as a backup.
    given: NameMap<Time>,
}

impl Copies {
    pub(crate) fn contains(&self, name: &BirdName) -> bool {
        self.held.contains_key(name)
    }

    /// Stores a copy, and drops the older copies that it replaces.
    pub(crate) fn put(&mut self, name: &BirdName, held: Held) {
        let new = &held.snapshot;
        self.take(name, |old| new.has(&old.snapshot.moment()) || old.snapshot.life == new.life);
        self.bytes += held.snapshot.state.len();
        let copies = self.held.get_or_insert_with(name, Vec::new);
        copies.push(held);
        copies.sort_by_key(Held::rank);
        if let Some(first) = copies.first().map(Held::rank).filter(|_| copies.len() > MAX_COPIES) {
            self.take(name, |other| other.rank() == first);
        }
    }

    /// Removes and returns this bird's copies that match the predicate `which`.
    pub(crate) fn take(&mut self, name: &BirdName, which: impl Fn(&Held) -> bool) -> Vec<Held> {
        let Some(copies) = self.held.get_mut(name) else { return Vec::new() };
        let (out, rest) = std::mem::take(copies).into_iter().partition(which);
        *copies = rest;
        if copies.is_empty() {
            self.held.remove(name);
            self.given.remove(name);
        }
        self.bytes -= out.iter().map(|held: &Held| held.snapshot.state.len()).sum::<usize>();
        out
    }
}

impl Nest {
    pub(crate) fn on_checkpoint(&mut self, from: NestId, checkpoint: Checkpoint) {
        let Checkpoint { life: Life { name, birth, fence }, number, snapshot } = checkpoint;
        let stopped = self.registry.covers(birth) && !self.registry.is_alive(&name, birth);
        if self.io.view().member(from).is_none() || stopped {
            // Ignore the checkpoint if the sender isn't a member or the bird was stopped. The
            // sender retries until it gets an ack or learns that the bird was stopped.
            return;
        }
        let held = Held { birth, fence, number, runner: from, snapshot };
        let refused = !self.store_copy(&name, held);
        self.io.send(from, &Frame::Checkpointed(Checkpointed { name, number, refused }));
    }

    /// Stores a copy, unless the same or a newer one is stored already. Returns `false` if there is
    /// no room for it.
    fn store_copy(&mut self, name: &BirdName, held: Held) -> bool {
        let (copies, moment) = (&mut self.snapshots.copies, held.snapshot.moment());
        let known = copies.held.get(name).into_iter().flatten();
        if known.clone().any(|known| known.snapshot.has(&moment)) {
            return true;
        }
        let has_room = copies.bytes + held.snapshot.state.len() <= self.io.config.standby_bytes;
        if has_room {
            copies.put(name, held);
        }
        has_room
    }

    pub(crate) fn on_forget(&mut self, from: NestId, forget: &Forget) {
        let Forget { life, number } = forget;
        self.snapshots
            .copies
            .take(&life.name, |held| held.runner == from && held.rank() <= (life.fence, *number));
    }

    /// Keeps the last state of a bird that was handed over to nest `runner`, as a backup until the
    /// new instance's first checkpoint is replicated.
    pub(crate) fn keep_for(&mut self, name: &BirdName, runner: NestId) {
        let Some(snap) = self.instances.snap(name).filter(|snap| snap.carried.standby) else {
            return;
        };
        let Some(snapshot) = snap.carried.snapshot.clone() else { return };
        let (birth, fence, number) = (snap.birth, snap.fence, snapshot.moment().reach());
        if self.store_copy(name, Held { birth, fence, number, runner, snapshot }) {
            let until = self.io.now() + self.io.config.aftermath;
            self.snapshots.copies.given.insert(name.clone(), until);
        }
    }

    /// Drops the expired backups of birds that this nest handed over. By now, the new instances
    /// have usually replicated a checkpoint.
    pub(super) fn forget_given(&mut self) {
        let now = self.io.now();
        let old = self.snapshots.copies.given.iter().filter(|(_, until)| **until <= now);
        for name in old.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let (copies, view) = (&mut self.snapshots.copies, self.io.view());
            copies.given.remove(&name);
            copies
                .take(&name, |held| held.number == u64::MAX && view.member(held.runner).is_some());
        }
    }

    /// Drops the stored checkpoints of this name that belong to stopped birds.
    pub(crate) fn forget_stopped(&mut self, name: &BirdName) {
        if self.snapshots.copies.held.contains_key(name) {
            let registry = &self.registry;
            self.snapshots.copies.take(name, |held| !registry.is_alive(name, held.birth));
        }
    }

    /// Handles a change of the hash ring: recovers birds from stored checkpoints, and replicates
    /// the local birds to their new standby nests.
    ///
    /// If the nest that ran a bird is gone, the copy here may be the last one. If this nest owns
    /// the name now, the bird continues here from the copy. Otherwise the copy is handed over to
    /// the owner.
    pub(crate) fn ensure_copies(&mut self) {
        let is_lost = |held: &Held| self.io.view().member(held.runner).is_none();
        let all = self.snapshots.copies.held.iter();
        let lost = all.filter(|(_, copies)| copies.iter().any(is_lost));
        for name in lost.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.release_copies(&name);
        }
        self.ensure_all_copies();
    }

    fn release_copies(&mut self, name: &BirdName) {
        let view = self.io.view().clone();
        let lost = |held: &Held| view.member(held.runner).is_none();
        let alive = self.instances.bird(name).is_some();
        if self.owns_name(name) && !alive {
            self.dirty.insert(name.clone());
            return;
        }
        let mut copies = self.snapshots.copies.take(name, lost);
        copies.retain(|held| self.registry.is_alive(name, held.birth));
        if alive {
            // The local instance didn't hatch from these copies, so merge their states into it.
            copies.into_iter().for_each(|held| self.merge(name, held.snapshot));
        } else if self.instances.snap(name).is_none()
            && let Some(Held { birth, fence, snapshot, .. }) = copies.pop()
        {
            let mut snap = Snap::of_copy(birth, fence, snapshot);
            snap.carried.others.extend(copies.into_iter().map(|held| held.snapshot));
            self.instances.snaps.insert(name.clone(), snap);
        }
    }

    /// Moves a bird's stored checkpoints into `snap`, the data from which the bird will hatch next.
    pub(crate) fn with_copy(&mut self, record: &Record, why: Why, mut snap: Snap) -> Snap {
        let mut copies = self.snapshots.copies.take(&record.name, |_| true);
        copies.retain(|held| held.birth == record.birth);
        if matches!(why, Why::Revive) {
            copies.clear();
        }
        let carried = &mut snap.carried;
        for Held { fence, snapshot, .. } in copies.into_iter().rev() {
            snap.fence = snap.fence.max(fence);
            carried.standby = true;
            let moment = snapshot.moment();
            match &carried.snapshot {
                Some(present) if present.has(&moment) => {}
                Some(present) if !snapshot.has(&present.moment()) => carried.others.push(snapshot),
                _ => {
                    carried.snapshot = Some(snapshot);
                    carried.copy |= why == Why::NestLost;
                }
            }
        }
        snap
    }

    /// The number of birds whose checkpoints this nest stores for other nests, and the total size
    /// of these checkpoints in bytes.
    pub fn copies(&self) -> (usize, usize) {
        (self.snapshots.copies.held.len(), self.snapshots.copies.bytes)
    }

    /// The stored checkpoints of birds that ran on a nest outside `alive`. Each is paired with the
    /// registry operation that started its bird.
    #[cfg(feature = "sim")]
    pub(crate) fn copies_of_lost(&self, alive: &BTreeSet<NestId>) -> Vec<(Dot, Bytes)> {
        let held = self.snapshots.copies.held.values().flatten();
        let lost = held.filter(|held| !alive.contains(&held.runner));
        lost.map(|held| (held.birth, held.snapshot.state.clone())).collect()
    }
}
