//! How many members the next round on a bird admits.
//!
//! A round can end early: for its time or its bytes, or because a bird must hatch again. The closures of its other
//! members have then run in vain, so the next round is smaller.

use std::time::Duration;

use crate::durable::transactions::limits::{
    MAX_BIRDS_WITH_FOUND, MAX_BYTES, MAX_MEMBERS, ROUND_WITHIN,
};

/// If even the smallest shared round fails, this many transactions run one by one.
const REST: u32 = 16;

#[derive(Clone, Copy)]
pub(super) struct RoundSize {
    pub(super) members: usize,
    rest: u32,
}

/// How a round has gone.
#[derive(Default)]
pub(super) struct Course {
    pub(super) answered: usize,
    /// The members that must run again. Those that have left by themselves don't count.
    pub(super) in_vain: usize,
    /// The time of the closures, and the size of the writes.
    pub(super) time: Duration,
    pub(super) bytes: usize,
    pub(super) birds_per_member: usize,
}

impl Default for RoundSize {
    fn default() -> Self {
        Self { members: MAX_MEMBERS, rest: 0 }
    }
}

impl RoundSize {
    pub(super) fn adapt(&mut self, course: &Course) {
        let is_half_full = course.time > ROUND_WITHIN / 2 || course.bytes > MAX_BYTES / 2;
        if is_half_full || course.in_vain >= course.answered.max(1) {
            self.members = course.answered.max(self.members / 4).max(1);
            self.rest = if self.members == 1 { REST } else { 0 };
        } else if self.rest > 0 {
            self.rest -= 1;
        } else {
            self.members = (2 * self.members).min(MAX_MEMBERS);
        }
        // Leaves room for the birds that the next members will find.
        let fitting = (MAX_BIRDS_WITH_FOUND / 2).div_ceil(course.birds_per_member.max(1));
        self.members = self.members.min(fitting);
    }
}
