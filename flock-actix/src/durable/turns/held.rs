//! Keeps one turn open for all calls of a transaction.
//!
//! The actor runs nothing else meanwhile. But tasks beside it can reach its turns, too, and their changes must
//! not share the transaction's fate.

use std::future::poll_fn;
use std::task::{Poll, Waker};

use crate::durable::reminders::stored::PendingChange;
use crate::durable::turns::machine::{End, Halt};
use crate::durable::turns::{Stop, Turns};

impl Turns {
    /// From now on, no turn is sealed or undone until [`Self::release`]. Returns the number of the open turn.
    pub(crate) fn keep_open(&self) -> u64 {
        self.machine.borrow_mut().keep_open()
    }

    pub(crate) fn release(&self) {
        self.machine.borrow_mut().release();
        self.resume_others();
    }

    /// Flock's own tasks await this before they touch the open turn.
    pub(crate) async fn released(&self) {
        poll_fn(|cx| {
            if !self.machine().is_held() {
                return Poll::Ready(());
            }
            self.waiting.borrow_mut().get_or_insert_default().tasks.push(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    pub(super) fn postpone(&self, changes: Vec<PendingChange>) {
        self.waiting.borrow_mut().get_or_insert_default().changes.extend(changes);
    }

    pub(super) fn resume_others(&self) {
        if let Some(waiting) = self.waiting.take() {
            waiting.tasks.into_iter().for_each(Waker::wake);
            waiting.changes.into_iter().for_each(|change| self.gate.add_change(change));
        }
    }

    /// Ends the instance. No answer leaves that has appeared since this turn.
    pub(crate) fn restart_without(&self, first_turn: u64) {
        self.machine.borrow_mut().discards.all_from(first_turn);
        self.end(End::Halt(Halt::Restarted));
    }

    /// A task of the user's changes a held bird, and may have read what isn't committed. Neither change is kept.
    #[cold]
    pub(super) fn on_intrusion(&self) {
        if self.stop.get() == Stop::EndsBird {
            tracing::warn!(
                bird = %self.gate.name(),
                "a task has changed the bird's state during a transaction, so that change is undone and the \
                 bird hatches again; change the state only in methods and actor futures"
            );
        }
        self.end(End::Halt(Halt::Restarted));
        self.gate.wake_task();
    }
}
