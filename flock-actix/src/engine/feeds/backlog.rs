//! Limits the memory of the records that wait for slow followers or slow nests. A record's weight is its size in
//! bytes, plus a fixed overhead.

use std::sync::Arc;

use crate::cluster::memory::{Budget, Charge, Usage};

const MAX_QUEUE: usize = 8 << 20;

/// Once all queues of a nest together weigh this much, or a quarter of its memory budget, the limit for each queue
/// drops to [`MAX_QUEUE_WHEN_FULL`]. Feeds whose followers keep up have short queues, so they keep working.
const MAX_NEST: usize = 256 << 20;
const MAX_QUEUE_WHEN_FULL: usize = 64 << 10;

/// The weight of one queue, which also counts towards that of its nest.
pub(super) struct Backlog(Charge);

impl Backlog {
    pub(super) fn new(nest: &Arc<Budget>) -> Self {
        Self(Charge::new(nest, Usage::Events, 0))
    }

    /// Whether the queue may grow by this much. An empty queue always may.
    pub(super) fn has_room(&self, weight: usize) -> bool {
        let (nest, own) = (&self.0.budget, self.0.bytes());
        let is_full = nest.used_by(Usage::Events) >= MAX_NEST.min(nest.nominal() / 4);
        let limit = if is_full { MAX_QUEUE_WHEN_FULL } else { MAX_QUEUE };
        own == 0 || own + weight <= limit
    }

    pub(super) fn add(&mut self, weight: usize) {
        self.0.set(self.0.bytes() + weight);
    }

    pub(super) fn remove(&mut self, weight: usize) {
        self.0.set(self.0.bytes() - weight);
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::feeds::backlog::*;

    #[test]
    fn queues_become_short_while_their_nest_is_full() {
        for (budget, full) in [(usize::MAX, MAX_NEST), (MAX_NEST, MAX_NEST / 4)] {
            let nest = Budget::new(budget);
            let (mut short, mut long) = (Backlog::new(&nest), Backlog::new(&nest));
            short.add(1);
            assert!(short.has_room(MAX_QUEUE - 1) && !short.has_room(MAX_QUEUE));
            assert!(long.has_room(full));
            long.add(full);
            assert!(
                short.has_room(MAX_QUEUE_WHEN_FULL - 1) && !short.has_room(MAX_QUEUE_WHEN_FULL)
            );
            drop(long);
            assert!(short.has_room(MAX_QUEUE - 1));
        }
    }
}
