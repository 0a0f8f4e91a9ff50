//! The in-memory reminders that have fired for an instance, and whose outcome the nest's core doesn't know yet.
//!
//! Such a reminder is still due on all nests. If its bird moved now, the new nest would fire it
//! again. So the instance handles these reminders before it ends, and waits for their reports.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use flock_proto::MessageId;
use flock_proto::wire::ReminderEntry;

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, State};
use crate::cluster::delivery::call_info::CallInfo;

/// Counts one fired reminder. Drop it after the nest's core has been told the outcome.
pub(crate) struct Firing {
    entry: Arc<BirdEntry>,
    message: MessageId,
}

impl DataPlane {
    /// Ties a reminder to its bird's instance. `None` if that instance is ending or has ended.
    pub(crate) fn begin_firing(&self, reminder: &ReminderEntry) -> Option<Firing> {
        let entry = self.table.find(reminder.bird.as_str(), reminder.bird.hash64())?;
        let message = match &reminder.value {
            Some(value) => MessageId::of(&value.message),
            // If the species has no such message, the delivery fails at once.
            None => self.species(reminder.species)?.reminder.unwrap_or(MessageId(0)),
        };
        let mut state = lock(&entry.state);
        if state.instance.is_none() || state.phase == BirdPhase::Ending {
            return None;
        }
        state.rare().firings.push(message);
        drop(state);
        Some(Firing { entry, message })
    }
}

impl Drop for Firing {
    fn drop(&mut self) {
        let mut state = lock(&self.entry.state);
        let firings = &mut state.rare().firings;
        if let Some(at) = firings.iter().position(|message| *message == self.message) {
            firings.swap_remove(at);
        }
        if state.phase == BirdPhase::Ending {
            state.waker.iter().for_each(Waker::wake_by_ref);
        }
    }
}

impl State {
    /// The message of each reminder that is being fired.
    pub(super) fn firings(&self) -> &[MessageId] {
        self.rare.as_ref().map_or(&[], |rare| &rare.firings)
    }
}

impl BirdEntry {
    /// Whether this message is a fired reminder.
    pub(crate) fn is_firing(&self, info: &CallInfo) -> bool {
        info.origin == self.home.me() && self.with(|state| state.firings().contains(&info.message))
    }

    /// Ready when all fired reminders are reported. The phase must be `Ending`.
    pub(crate) fn poll_firings(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.firings().is_empty() {
            return Poll::Ready(());
        }
        state.wake_next(cx.waker());
        Poll::Pending
    }
}
