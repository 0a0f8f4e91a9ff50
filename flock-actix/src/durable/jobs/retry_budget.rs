//! How much of its retry budget a job has used: the attempts, and the time for which it may be put off.
//!
//! Progress resets the budget. An attempt has made progress if it ends with another checkpoint than it began with.
//! Waiting for a slot, a rate or a nest uses none of the budget.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// A shorter wait for the first attempt isn't worth its bytes in the record.
const NOTABLE_WAIT: i64 = 60_000_000;

/// This many blocked attempts without progress don't count. If there are more, the job itself may be the cause.
const EXEMPT_BLOCKED_ATTEMPTS: u32 = 8;

/// Stored as the job's field `patience`. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RetryBudget {
    /// The hash of the checkpoint with which the last attempt has ended.
    checkpoint: Option<u64>,
    /// How many counted attempts came before the last one that made progress. They no longer use the budget.
    #[serde(rename = "forgiven")]
    pub(super) attempts_before_progress: u32,
    /// The sum of the pauses for which the job was put off since then.
    pub(super) put_off_for: i64,
    /// How many attempts have ended as `Outcome::Blocked` since then.
    #[serde(rename = "hold_ups")]
    blocked_attempts: u32,
    /// How long the job has waited for its first attempt, at least.
    pub(super) first_wait: i64,
}

impl RetryBudget {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) const fn note_first_wait(&mut self, wait: i64) {
        self.first_wait = if wait < NOTABLE_WAIT { 0 } else { wait };
    }

    /// Returns whether the attempt is exempt from the policy's limit.
    pub(super) const fn note_blocked_attempt(&mut self) -> bool {
        self.blocked_attempts = self.blocked_attempts.saturating_add(1);
        self.blocked_attempts <= EXEMPT_BLOCKED_ATTEMPTS
    }

    /// Call this when an attempt has ended with this checkpoint. `counted` includes that attempt.
    pub(super) fn note_end(&mut self, checkpoint: Option<&[u8]>, counted: u32) {
        let checkpoint = checkpoint.map(xxh3_64);
        if std::mem::replace(&mut self.checkpoint, checkpoint) != checkpoint {
            self.attempts_before_progress = counted.saturating_sub(1);
            self.put_off_for = 0;
            self.blocked_attempts = 0;
        }
    }
}
