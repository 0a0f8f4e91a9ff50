//! Continues birds from the checkpoints that this nest holds, after their nests are gone.

use crate::BirdName;
use crate::nest::birds::Birds;
use crate::nest::instances::in_transit::Handover;
use crate::nest::io::Io;
use crate::nest::snapshots::checkpoint_store::HeldCopy;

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
        } else if self.instances.handover(name).is_none()
            && let Some(HeldCopy { birth, fence, snapshot, .. }) = copies.pop()
        {
            let mut handover = Handover::of_copy(birth, fence, snapshot);
            handover.carried.others.extend(copies.into_iter().map(|held| held.snapshot));
            self.instances.suspended.insert(name.clone(), handover);
        }
    }
}
