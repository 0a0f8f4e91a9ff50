//! Lets the birds with large states take turns to move. Otherwise all would stop at once, and their calls would wait
//! for the states of all the others.

use crate::BirdName;
use crate::collections::name_map::NameMap;
use crate::nest::moves::queue::MoveQueue;

#[derive(Debug, Default)]
pub(crate) struct LargeMoves {
    /// The running birds whose states are known to be large, with their sizes in bytes.
    sizes: NameMap<usize>,
    /// The same for those that have begun to move.
    moving: NameMap<usize>,
    pub(super) waiting: MoveQueue,
}

impl LargeMoves {
    pub(crate) fn note_size(&mut self, name: BirdName, bytes: usize) {
        self.sizes.insert(name, bytes);
    }

    pub(crate) fn forget_size(&mut self, name: &BirdName) {
        if !self.sizes.is_empty() {
            self.sizes.remove(name);
        }
    }

    /// Whether a bird may begin to move, if `limit` bytes may move at a time. If not, it waits for its turn.
    pub(super) fn admit(&mut self, name: &BirdName, is_paused: bool, limit: usize) -> bool {
        let Some(&bytes) = self.sizes.get(name) else { return true };
        let has_room = self.has_room(name, limit);
        if has_room {
            self.moving.insert(name.clone(), bytes);
        } else {
            self.waiting.push(name, is_paused);
        }
        has_room
    }

    /// Takes a waiting bird whose turn has come.
    pub(super) fn next_waiting(&mut self, limit: usize) -> Option<BirdName> {
        self.waiting.first().filter(|name| self.has_room(name, limit))?;
        self.waiting.pop()
    }

    pub(super) fn release(&mut self, name: &BirdName) {
        self.moving.remove(name);
    }

    pub(super) fn forget_moves(&mut self) {
        self.moving = NameMap::default();
        self.waiting = MoveQueue::default();
    }

    fn has_room(&self, name: &BirdName, limit: usize) -> bool {
        let bytes = self.sizes.get(name).copied().unwrap_or(0);
        self.moving.is_empty() || self.moving.values().sum::<usize>() + bytes <= limit
    }
}
