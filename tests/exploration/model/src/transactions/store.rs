//! The store's conditional writes.

use super::world::{BIRDS, Group, Row, Seat, Write};
use super::{Step, Trap};

impl Step<'_> {
    fn accepts(&self, bird: usize, write: Write) -> bool {
        [write.seen.stamp, write.row.stamp].contains(&self.world.birds[bird].row.stamp)
    }

    pub(super) fn put(&mut self, bird: usize, row: Row) {
        self.world.birds[bird].row = row;
        self.world.birds[bird].may_expire = false;
    }

    /// Whether the store has the row on which the instance builds. No row is as good as a marker.
    pub(super) fn has_base(&self, seat: Seat) -> bool {
        let base = self.world[seat].base;
        let stamp = self.world.bird(seat).row.stamp;
        stamp == base.stamp || (stamp.is_none() && base.may_vanish())
    }

    /// Commits through an instance's gate. Returns whether the store has accepted the row.
    pub(super) fn commit_alone(&mut self, seat: Seat, row: Row) -> bool {
        let is_accepted = self.has_base(seat) || self.world.bird(seat).row.stamp == row.stamp;
        if is_accepted {
            self.put(seat.bird.into(), row);
        }
        is_accepted
    }

    /// Returns whether the store has accepted the group.
    pub(super) fn commit_group(&mut self, group: Group) -> bool {
        let plan = self.scene.plan(group.attempt.who);
        let omits_readers = self.planted(Trap::SilentReaders);
        let sent = (0..BIRDS).filter(|&bird| plan.changes[bird] || !omits_readers);
        let is_accepted = sent.clone().all(|bird| self.accepts(bird, group.writes[bird]));
        for bird in sent {
            let write = group.writes[bird];
            if is_accepted || (self.planted(Trap::SplitGroups) && self.accepts(bird, write)) {
                self.put(bird, write.row);
            }
        }
        if is_accepted && let Some(key) = plan.key {
            self.world.receipts[key] = true;
            self.note_group(group);
        }
        is_accepted
    }
}
