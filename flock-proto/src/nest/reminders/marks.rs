//! Marks the birds that must hatch again after their nest's death, although their species may sleep.
//!
//! A mark is an entry of the replicated map that also holds the reminders, and like these it ends with
//! its bird. It isn't part of the bird's record, because a rewritten record no longer shows when its
//! bird was started, which a retried stop needs to know.
//!
//! The mark is removed when its bird has been idle. Until then, it may cause a needless hatch.

use crate::BirdName;
use crate::nest::instances::Instances;
use crate::nest::io::Io;
use crate::nest::reminders::Reminders;
use crate::registry::Registry;
use crate::wire::ReminderEntry;

/// The key of a bird's mark in the map.
const KEY: &str = "flock.keep-running";

impl Reminders {
    /// Marks a bird that runs here, if its species may sleep.
    pub(crate) fn mark(
        &mut self,
        io: &mut Io,
        registry: &Registry,
        instances: &Instances,
        name: BirdName,
    ) {
        let Some(bird) = instances.bird(&name) else { return };
        // The tombstone of an earlier instance's mark may still be on its way here.
        let is_own = |mark: &ReminderEntry| mark.set.0 >= bird.first_fence().0;
        if io.me.hosting.rules(bird.species).idle_after.is_none()
            || !registry.is_alive(&name, bird.birth)
            || self.mark_of(&name).is_some_and(is_own)
        {
            return;
        }
        let key = BirdName::trusted(KEY);
        let mark = ReminderEntry {
            set: self.next_stamp(io, &name, &key),
            bird: name,
            key,
            birth: bird.birth,
            species: bird.species,
            due: ReminderEntry::NEVER,
            every: 0,
            value: None,
            is_mark: true,
        };
        self.write(io.now(), mark);
    }

    pub(crate) fn unmark(&mut self, io: &mut Io, name: &BirdName) {
        if let Some(mark) = self.mark_of(name).cloned() {
            let set = self.next_stamp(io, name, &mark.key);
            self.write(io.now(), ReminderEntry { set, due: ReminderEntry::DELETED, ..mark });
        }
    }

    pub(crate) fn is_marked(&self, name: &BirdName) -> bool {
        self.mark_of(name).is_some()
    }

    fn mark_of(&self, name: &BirdName) -> Option<&ReminderEntry> {
        if self.map.marks() == 0 {
            return None;
        }
        self.map.of(name).map(|held| &held.entry).find(|entry| entry.is_mark)
    }
}
