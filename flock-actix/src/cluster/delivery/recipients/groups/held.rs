//! The broadcasts that wait for a bird during the handover of its membership.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::cluster::delivery::recipients::groups::wire::Broadcast;
use crate::cluster::delivery::recipients::wire::{Id, OVERHEAD};

#[derive(Default)]
pub(super) struct Held {
    queue: VecDeque<Arc<Broadcast>>,
    size: usize,
}

impl Held {
    /// Returns whether there was room: `limit` is in bytes, and each broadcast counts with its size plus `OVERHEAD`.
    pub(super) fn push(&mut self, broadcast: &Arc<Broadcast>, limit: usize) -> bool {
        let has_room = self.size < limit;
        if has_room {
            self.size += size(broadcast);
            self.queue.push_back(broadcast.clone());
        }
        has_room
    }

    pub(super) fn take(&mut self) -> Vec<Arc<Broadcast>> {
        std::mem::take(self).queue.into()
    }

    /// Drops these broadcasts, and the earlier ones of the same processes.
    pub(super) fn drop_up_to(&mut self, last: &[Id]) {
        let is_covered = |Id(process, number)| {
            last.iter().any(|Id(last_of, last)| *last_of == process && number <= *last)
        };
        self.queue.retain(|broadcast| !is_covered(broadcast.id));
        self.size = self.queue.iter().map(|broadcast| size(broadcast)).sum();
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }
}

fn size(broadcast: &Broadcast) -> usize {
    OVERHEAD + broadcast.message.len()
}
