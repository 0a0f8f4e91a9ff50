//! Limits the weight of the records that wait for slow followers or slow nests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit for one queue.
const MAX_QUEUE: usize = 8 << 20;

/// Once all queues of a nest weigh this much, the limit for each is [`MAX_QUEUE_WHEN_FULL`]. So the
/// feeds whose followers keep up go on.
const MAX_NEST: usize = 256 << 20;
const MAX_QUEUE_WHEN_FULL: usize = 64 << 10;

/// The weight of one queue, which also counts towards that of its nest.
pub(super) struct Backlog {
    weight: usize,
    nest: Arc<AtomicUsize>,
}

impl Backlog {
    pub(super) fn new(nest: &Arc<AtomicUsize>) -> Self {
        Self { weight: 0, nest: nest.clone() }
    }

    /// Whether the queue may grow by this much. An empty queue always may.
    pub(super) fn has_room(&self, weight: usize) -> bool {
        let is_full = self.nest.load(Ordering::Relaxed) >= MAX_NEST;
        let limit = if is_full { MAX_QUEUE_WHEN_FULL } else { MAX_QUEUE };
        self.weight == 0 || self.weight + weight <= limit
    }

    pub(super) fn add(&mut self, weight: usize) {
        self.weight += weight;
        self.nest.fetch_add(weight, Ordering::Relaxed);
    }

    pub(super) fn remove(&mut self, weight: usize) {
        self.weight -= weight;
        self.nest.fetch_sub(weight, Ordering::Relaxed);
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.remove(self.weight);
    }
}

#[cfg(test)]
mod tests {
    use crate::feeds::backlog::*;

    #[test]
    fn queues_become_short_while_their_nest_is_full() {
        let nest = Arc::default();
        let (mut short, mut long) = (Backlog::new(&nest), Backlog::new(&nest));
        short.add(1);
        assert!(short.has_room(MAX_QUEUE - 1) && !short.has_room(MAX_QUEUE));
        assert!(long.has_room(MAX_NEST));
        long.add(MAX_NEST);
        assert!(short.has_room(MAX_QUEUE_WHEN_FULL - 1) && !short.has_room(MAX_QUEUE_WHEN_FULL));
        drop(long);
        assert!(short.has_room(MAX_QUEUE - 1));
    }
}
