//! Moves the records of dead nests to this nest, so that those nests can be pruned.

use crate::NestId;
use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::registry::Vector;

impl Birds {
    /// Rewrites a batch of the records that the `dead` nests wrote, with this nest as the author.
    /// Covers only names that this nest owns. The batch is limited because this is background work.
    pub(crate) fn rewrite_records_of(&mut self, io: &mut Io, dead: &[NestId]) {
        for (name, dot) in self.replication.next_records_of(&io.config, &self.registry, dead) {
            let hash = name.hash64();
            if self.owns(io, &name, hash) && self.is_settled(&name, hash) {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(io, change);
            }
        }
    }

    /// Rewrites or drops all records of the nests that a peer has pruned. `theirs` is its version
    /// vector.
    pub(crate) fn adopt_records(&mut self, io: &mut Io, retired: &[NestId], theirs: &Vector) {
        let (orphans, _) = self.registry.written_by(|id| retired.contains(&id), 0, usize::MAX);
        for (name, dot) in orphans {
            if theirs.has_seen(dot) {
                // The peer has no record of a pruned nest, so a copy would revive the bird.
                let change = self.registry.drop_removed(&name, dot);
                self.on_changes(io, change);
            } else {
                let change = self.registry.rewrite(&name, dot);
                self.on_own_change(io, change);
            }
        }
    }

    /// Call this after pruning. A hand-over stalls while the receiver has pruned more dead nests
    /// than the sender, and this nest may now have caught up.
    pub(crate) fn retry_hand_overs(&mut self, io: &mut Io) {
        self.dirty.extend(self.instances.names().cloned());
        for to in self.instances.offered_to() {
            self.send_seal(io, to);
            self.resend_departs(io, to);
        }
    }
}
