//! Limits the memory of the messages that wait on this nest: in mailboxes, for a route, and in the buffers of links.
//!
//! Each queue has a limit of its own, and all have one together. A short queue is exempt from the common limit, so a
//! flood of messages to one bird refuses none to the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::cluster::memory::machine;

/// The default limit of a mailbox. That is room for about two million small messages.
const MAILBOX: usize = 512 << 20;

/// The nest's limit is at most this many times that of a mailbox.
const FULL_MAILBOXES: usize = 16;

/// The smallest limit of a link, which has room for two of the largest messages.
const SMALLEST_LINK: usize = 40 << 20;

/// Queues are counted in steps of this size, so that threads rarely write to the shared counter.
const STEP: usize = 4096;

#[derive(Debug)]
pub(crate) struct MessageBudget {
    used: AtomicUsize,
    nest: usize,
    /// The limit of one mailbox, and that of the messages to one bird that wait for a route.
    pub(crate) mailbox: usize,
    /// The limit for the casts in the buffer of one link.
    pub(crate) link: usize,
}

/// A quarter of what the process may use. Half is for the birds, and the rest for the application.
fn share_of_process() -> usize {
    machine::available().map_or(2 * MAILBOX, |all| usize::try_from(all / 4).unwrap_or(usize::MAX))
}

pub(crate) fn default_mailbox() -> usize {
    MAILBOX.min(share_of_process() >> 21 << 20)
}

impl MessageBudget {
    pub(crate) fn new(mailbox: usize) -> Arc<Self> {
        let nest = share_of_process()
            .clamp(mailbox.saturating_mul(2), mailbox.saturating_mul(FULL_MAILBOXES))
            .max(2 * SMALLEST_LINK);
        Self::with_limits(nest, mailbox, (nest / 2).min(MAILBOX))
    }

    pub(crate) fn with_limits(nest: usize, mailbox: usize, link: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), nest, mailbox, link })
    }

    /// Whether the nest has room for a further message. Calls and answers get a quarter more than casts, because
    /// their senders wait for them, and so can't flood the nest.
    pub(crate) fn has_room(&self, is_cast: bool) -> bool {
        let extra = if is_cast { 0 } else { self.nest / 4 };
        self.used.load(Relaxed) < self.nest.saturating_add(extra)
    }

    /// Whether a queue for one bird takes a message of `size` bytes. `held` is the size of those that it has.
    #[inline(always)]
    pub(crate) fn admits(&self, held: usize, size: usize, is_cast: impl FnOnce() -> bool) -> bool {
        let total = held.saturating_add(size);
        (total <= self.mailbox || held == 0)
            && (total < STEP || self.has_room(true) || self.has_room(is_cast()))
    }

    /// Whether a queue of this size should get no further casts from senders that can wait.
    #[inline]
    pub(crate) fn is_crowded(&self, held: usize) -> bool {
        held >= STEP && (held > self.mailbox / 4 * 3 || self.used.load(Relaxed) > self.nest / 4 * 3)
    }
}

/// Counts the size of one queue against the budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct QueueCharge {
    pub(crate) budget: Arc<MessageBudget>,
    steps: usize,
}

impl QueueCharge {
    pub(crate) fn new(budget: &Arc<MessageBudget>) -> Self {
        Self { budget: budget.clone(), steps: 0 }
    }

    #[inline]
    pub(crate) fn set(&mut self, bytes: usize) {
        let steps = bytes / STEP;
        if steps != self.steps {
            let before = std::mem::replace(&mut self.steps, steps);
            // A wrapped sum subtracts.
            self.budget.used.fetch_add(steps.wrapping_sub(before).wrapping_mul(STEP), Relaxed);
        }
    }
}

impl Drop for QueueCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::memory::messages::*;

    #[test]
    fn a_full_nest_refuses_casts_to_long_queues_first_and_never_those_to_short_ones() {
        let budget = MessageBudget::with_limits(8 * STEP, 6 * STEP, 0);
        assert!(budget.admits(0, 100 * STEP, || true), "an empty queue takes any message");
        assert!(!budget.admits(6 * STEP, 1, || false));
        let mut flood = QueueCharge::new(&budget);
        flood.set(8 * STEP);
        assert_eq!([true, false].map(|is_cast| budget.admits(STEP, 1, || is_cast)), [false, true]);
        flood.set(10 * STEP);
        assert!(!budget.admits(STEP, 1, || false) && budget.admits(300, 300, || true));
        drop(flood);
        assert!(budget.admits(STEP, 1, || true));
    }
}
