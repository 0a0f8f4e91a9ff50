//! Measures an actor's actix mailbox, whose length actix doesn't show.
//!
//! A new `Addr` always takes one message, and refuses the next if the first has filled the mailbox. So two `Chirp`
//! messages and a chosen capacity tell whether the mailbox holds a given number of messages. The chirps stay in the
//! mailbox until the actor handles them, and no result includes them.

use std::cell::RefCell;
use std::pin::{Pin, pin};
use std::task::{Context as TaskContext, Waker};

use actix::MailboxError;
use tokio::task::unconstrained;

/// Sends one chirp if the mailbox holds at least this many messages, and otherwise two.
pub(crate) type SendChirps<'a> = &'a mut dyn FnMut(usize) -> Option<Chirps>;

#[derive(Default)]
pub(crate) struct MailboxProbe(RefCell<Option<Chirps>>);

/// The chirps of one measurement.
pub(crate) struct Chirps {
    pub(crate) first: Pin<Box<dyn Future<Output = Result<(), MailboxError>>>>,
    pub(crate) count: usize,
}

impl MailboxProbe {
    /// Whether the actor has handled all messages to its `Addr`.
    ///
    /// This wakes the actor's task, so a caller that goes on waiting after `true` must not ask in each poll.
    pub(crate) fn is_empty(&self, send_chirps: SendChirps<'_>) -> bool {
        if self.unhandled_chirps() > 0 {
            return false;
        }
        let chirps = send_chirps(1);
        let is_empty = chirps.as_ref().is_none_or(|chirps| chirps.count == 2);
        self.0.replace(chirps);
        is_empty
    }

    /// Counts the messages. Nothing keeps track of the chirps that this adds, so the actor must be about to stop.
    pub(crate) fn count(&self, send_chirps: SendChirps<'_>) -> usize {
        let mut chirps = self.unhandled_chirps();
        let mut holds = |count: usize| {
            let taken = send_chirps(count + chirps).map_or(0, |sent| sent.count);
            chirps += taken;
            taken == 1
        };
        if !holds(1) {
            return 0;
        }
        (0..30).rev().fold(0, |count, bit| {
            let more = count | (1 << bit);
            if holds(more) { more } else { count }
        })
    }

    /// A second chirp is taken only by an empty mailbox, so the actor handles both together.
    fn unhandled_chirps(&self) -> usize {
        let mut chirps = self.0.borrow_mut();
        chirps.take_if(|chirps| {
            let task = &mut TaskContext::from_waker(Waker::noop());
            // Otherwise tokio hides the answer from a task that has used up its budget.
            pin!(unconstrained(chirps.first.as_mut())).poll(task).is_ready()
        });
        chirps.as_ref().map_or(0, |chirps| chirps.count)
    }
}
