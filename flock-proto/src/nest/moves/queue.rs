//! The order in which queued birds move.

use std::collections::VecDeque;

use crate::BirdName;
use crate::collections::name_sets::NameSet;

/// Birds that wait for their turn to move.
///
/// A *paused* bird needs another build, and takes no messages until it has moved. Paused birds go
/// first, in the order of their arrival. The other birds keep answering, so their order doesn't matter.
#[derive(Debug, Default)]
pub(super) struct MoveQueue {
    running: NameSet,
    paused: NameSet,
    /// The names in `paused`, in the order of their arrival.
    paused_order: VecDeque<BirdName>,
}

impl MoveQueue {
    pub(super) fn push(&mut self, name: &BirdName, is_paused: bool) {
        if self.has_paused(name) {
            return;
        }
        if is_paused {
            self.running.remove(name);
            self.paused.insert(name.clone());
            self.paused_order.push_back(name.clone());
        } else {
            self.running.insert(name.clone());
        }
    }

    /// The bird that [`Self::pop`] would return.
    pub(super) fn first(&self) -> Option<&BirdName> {
        self.paused_order.front().or_else(|| self.running.first())
    }

    pub(super) fn pop(&mut self) -> Option<BirdName> {
        let paused = self.paused_order.pop_front().inspect(|name| _ = self.paused.remove(name));
        paused.or_else(|| self.running.pop_first())
    }

    pub(super) fn has_paused(&self, name: &BirdName) -> bool {
        self.paused.contains(name)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn len(&self) -> usize {
        self.running.len() + self.paused.len()
    }
}
