//! The reminder that a durable bird is handling.
//!
//! A firing is removed in the commit of its handler's changes, so that they take effect once. For a
//! handler of several turns, that is its first turn if this writes, and otherwise its last.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::bird::any_actor::{NotHandled, PollResult};
use crate::durable::format::time::micros;
use crate::durable::reminders::stored::StoredReminder;

/// A handler that takes longer than this counts as failed, so that the bird's other reminders fire.
const HANDLE_WITHIN: Duration = Duration::from_secs(600);

pub(super) struct Firing {
    pub(super) reminder: StoredReminder,
    /// What has replaced the reminder while it was due. It follows in place of the next period.
    pub(super) successor: Option<StoredReminder>,
    /// `None` while the handler's first turn runs.
    pub(super) outcome: Option<(PollResult, Waker)>,
    /// Whether the reminder has been replaced by what follows it.
    pub(super) is_advanced: bool,
    pub(super) overruled: Overruled,
    pub(super) began: i64,
    pub(super) deadline: i64,
}

/// Whether the bird has set or cancelled a reminder of this name since it fired. That stands,
/// whatever the handler returns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overruled {
    No,
    InOpenTurn,
    Yes,
}

impl Firing {
    pub(super) fn new(
        reminder: StoredReminder,
        successor: Option<StoredReminder>,
        now: i64,
    ) -> Self {
        let deadline = now.saturating_add(micros(HANDLE_WITHIN));
        Self {
            reminder,
            successor,
            outcome: None,
            is_advanced: false,
            overruled: Overruled::No,
            began: now,
            deadline,
        }
    }

    /// What follows the reminder once it is handled.
    pub(super) fn next(&self, now: i64) -> Option<StoredReminder> {
        self.successor.clone().or_else(|| self.reminder.next(now))
    }

    pub(super) fn poll(&mut self, now: i64) -> Poll<Result<(), NotHandled>> {
        let Some((outcome, task)) = &mut self.outcome else { return Poll::Pending };
        match outcome(&mut Context::from_waker(task)) {
            Poll::Pending if now >= self.deadline => Poll::Ready(Err(NotHandled::Unfinished(
                format!("it took longer than {HANDLE_WITHIN:?}"),
            ))),
            polled => polled,
        }
    }
}
