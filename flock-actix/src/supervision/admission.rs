//! Decides when a durable bird may take its next message, or fire a reminder.
//!
//! It may not while too much waits for the store, or while another instance may have superseded it.
//! In the second case it reads its row first. That check covers the messages that had arrived when
//! it began.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use flock_proto::Time;
use tokio::time::{Sleep, sleep};

use crate::delivery::bird_entry::Entry;
use crate::delivery::envelope::Envelope;
use crate::delivery::stored_names::CHECK;
use crate::durable::storage::READ_AGAIN_AFTER;
use crate::durable::trust::Epoch;
use crate::durable::turns::Turns;
use crate::store::StoreError;
use crate::supervision::stored_bird::fail_waiting_calls;

/// How often a waiting bird looks whether its store has been failing for too long.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Admission {
    /// The epoch of trust in which the instance last saw its row.
    epoch: Option<Epoch>,
    /// How many more messages the last check covers.
    covered: usize,
    /// The inbox's count of withdrawals when that check began. After another, `covered` is too large.
    withdrawals: u32,
    /// Whether a check has succeeded in this poll.
    is_fresh: bool,
    check: Option<Check>,
    look: Option<Pin<Box<Sleep>>>,
}

struct Check {
    /// Resolves to whether the row is this instance's.
    is_own: Pin<Box<dyn Future<Output = Result<bool, StoreError>>>>,
    epoch: Option<Epoch>,
    messages: usize,
}

impl Admission {
    pub(super) const fn new(epoch: Option<Epoch>) -> Self {
        Self { epoch, covered: 0, withdrawals: 0, is_fresh: false, check: None, look: None }
    }

    /// Whether the bird may read its inbox. If not, its task is woken when that may have changed.
    #[inline]
    pub(super) fn is_open(&mut self, turns: &Turns, entry: &Entry, task: &mut Context<'_>) -> bool {
        self.is_fresh = false;
        (self.check.is_none() && turns.is_committed()) || self.poll(turns, entry, task)
    }

    fn poll(&mut self, turns: &Turns, entry: &Entry, task: &mut Context<'_>) -> bool {
        if let Some(check) = &mut self.check
            && let Poll::Ready(is_own) = check.is_own.as_mut().poll(task)
        {
            match is_own {
                Ok(true) => {
                    (self.epoch, self.covered, self.is_fresh) = (check.epoch, check.messages, true)
                }
                Ok(false) => turns.gate().supersede(),
                Err(error) => fail_waiting_calls(entry, &error),
            }
            self.check = None;
            if !self.is_fresh {
                task.waker().wake_by_ref();
                return false;
            }
        }
        if self.check.is_none() && (turns.is_committed() || !turns.gate().is_full()) {
            self.look = None;
            return true;
        }
        if let Some(error) = turns.gate().storage().lasting_error() {
            fail_waiting_calls(entry, &error);
        }
        let look = self.look.take().filter(|look| !look.is_elapsed());
        if self
            .look
            .insert(look.unwrap_or_else(|| Box::pin(sleep(LOOK_EVERY))))
            .as_mut()
            .poll(task)
            .is_ready()
        {
            task.waker().wake_by_ref();
        }
        false
    }

    /// Whether the bird may handle this message, which it took from its inbox before `now`.
    #[inline]
    pub(super) fn admits(
        &mut self,
        turns: &Turns,
        entry: &Entry,
        envelope: &Envelope,
        now: Time,
    ) -> bool {
        if self.covered > 0 && self.take_cover(entry) {
            return true;
        }
        // Flock's own messages are always encoded, so typed ones need no look at their ids.
        let demands_check =
            matches!(envelope, Envelope::Encoded(call) if call.info.message == CHECK);
        !demands_check && self.is_trusted(turns, now)
    }

    #[cold]
    fn take_cover(&mut self, entry: &Entry) -> bool {
        let is_valid = entry.with(|state| state.withdrawals()) == self.withdrawals;
        self.covered = if is_valid { self.covered - 1 } else { 0 };
        is_valid
    }

    /// Whether the bird may fire a reminder. Another instance may have handled or cancelled it.
    pub(super) fn admits_reminder(&self, turns: &Turns, now: Time) -> bool {
        self.is_fresh || self.is_trusted(turns, now)
    }

    #[inline]
    fn is_trusted(&self, turns: &Turns, now: Time) -> bool {
        self.epoch.is_some() && turns.gate().storage().trust.epoch(now) == self.epoch
    }

    /// Begins to check the row for the messages that are in the inbox now.
    #[cold]
    pub(super) fn begin_check(&mut self, turns: &Rc<Turns>, entry: &Entry, task: &Context<'_>) {
        let (messages, withdrawals) = entry.with(|state| (state.inbox.len(), state.withdrawals()));
        (self.covered, self.withdrawals) = (0, withdrawals);
        let turns = turns.clone();
        let storage = turns.gate().storage().clone();
        let epoch = storage.trust.epoch(storage.now());
        let is_own = Box::pin(async move {
            let (gate, oldest) = (turns.gate(), turns.gate().last_committed());
            match storage.load_patiently(gate.name()).await {
                Ok(row) => Ok(gate.is_own(row.map(|row| row.stamp), oldest..=turns.version())),
                Err(error) => {
                    sleep(READ_AGAIN_AFTER).await;
                    Err(error)
                }
            }
        });
        self.check = Some(Check { is_own, epoch, messages });
        task.waker().wake_by_ref();
    }
}
