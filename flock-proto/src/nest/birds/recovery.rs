//! Continues birds from the checkpoints that this nest holds, after their nests are gone.

use crate::nest::birds::Birds;
use crate::nest::instances::in_transit::Handover;
use crate::nest::io::Io;
use crate::nest::snapshots::checkpoint_store::HeldCopy;
use crate::nest::snapshots::merge::Merges;
use crate::{BirdName, Why};

impl Birds {
    /// Handles a change of the hash ring: recovers birds from stored checkpoints, and replicates
    /// the local birds to their new standby nests.
    ///
    /// If the nest that ran a bird is gone, the copy here may be the last one. If this nest owns
    /// the name now, the bird continues here from the copy. Otherwise the copy is handed over to
    /// the owner.
    pub(super) fn ensure_copies(&mut self, io: &mut Io) {
        for name in self.copies.orphaned(io.view()) {
            self.release_copies(io, &name);
        }
        self.standby.ensure_all_copies(io, &self.instances);
    }

    fn release_copies(&mut self, io: &mut Io, name: &BirdName) {
        let alive = self.instances.bird(name).is_some();
        if self.owns_name(io, name) && !alive {
            self.dirty.insert(name.clone());
            return;
        }
        let mut copies = self.copies.take_orphaned(io.view(), name);
        copies.retain(|held| self.registry.is_alive(name, held.birth));
        if alive {
            // The local instance didn't hatch from these copies, so merge their states into it.
            copies.into_iter().for_each(|held| {
                self.merges.merge(io, &mut self.instances, &mut self.standby, name, held.snapshot)
            });
        } else if let Some(waiting) = self.instances.handover(name) {
            let state = waiting.carried.snapshot.as_ref();
            let is_new = |held: &HeldCopy| state.is_none_or(|it| !it.has(&held.snapshot.moment()));
            copies.retain(|held| held.birth == waiting.birth && is_new(held));
            self.add_to_handover(io, name, copies);
        } else if let Some(HeldCopy { birth, fence, snapshot, .. }) = copies.pop() {
            let mut handover = Handover::of_copy(birth, fence, snapshot);
            handover.carried.others.extend(copies.into_iter().map(|held| held.snapshot));
            self.instances.suspended.insert(name.clone(), handover);
        }
    }

    /// Adds checkpoints to a bird that already waits here for its owner, and offers the bird anew.
    /// This happens if its nest was taken for dead, returned, and then died.
    fn add_to_handover(&mut self, io: &mut Io, name: &BirdName, copies: Vec<HeldCopy>) {
        if copies.is_empty() {
            return;
        }
        let Some(mut handover) = self.instances.suspended.remove(name) else { return };
        for held in copies.into_iter().rev() {
            held.add_to(&mut handover, Why::NestLost);
        }
        Merges::cap(io, name, &mut handover.carried);
        self.instances.suspended.insert(name.clone(), handover);
    }
}
