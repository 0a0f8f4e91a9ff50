//! How long a cast may wait.
//!
//! A cast has the deadline of a call, within which it must find its bird's mailbox. There it may wait for an hour more.
//! If its bird moves, it gets new time to find the next mailbox.

use std::time::Duration;

use flock_proto::Time;

use crate::cluster::delivery::call_info::{CallInfo, counts_if_lost};
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::delivery::order::cast_tag::{CastTag, MAX_MOVES};

/// How long a cast may stay in a mailbox after its deadline.
const KEPT_FOR: Duration = Duration::from_hours(1);

/// How long a cast may take to follow its bird. That outlasts the death of the bird's next nest.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(60);

impl CallInfo {
    /// Whether the message has waited too long in the mailbox of a bird that is on this nest.
    #[inline]
    pub(crate) fn has_expired_in_mailbox(&self, now: Time) -> bool {
        self.deadline <= now && (!self.is_kept() || self.deadline + KEPT_FOR <= now)
    }

    #[inline]
    fn is_kept(&self) -> bool {
        counts_if_lost(self.is_call, self.message)
    }

    /// Notes that the message has left a mailbox unhandled, and gives a cast the time to follow its bird.
    pub(super) fn leave_mailbox(&mut self, now: Time) {
        self.renew(now);
        if !self.is_call {
            self.id = CastTag { moves: self.moves() + 1, path: None }.encode();
        }
    }

    const fn moves(&self) -> u8 {
        CastTag::without_path(self.id).moves
    }

    /// The bound on moves ends a cast that would otherwise wake or move its bird for ever.
    pub(super) fn renew(&mut self, now: Time) {
        if self.is_kept() && self.moves() < MAX_MOVES && !self.has_expired_in_mailbox(now) {
            self.deadline = self.deadline.max(now + FOLLOWS_WITHIN);
        }
    }
}

impl Envelope {
    /// Like [`Self::is_over`], for a message in the mailbox of a bird that is on this nest.
    #[inline]
    pub(crate) fn is_over_in_mailbox(&self, now: Time) -> bool {
        self.info().has_expired_in_mailbox(now) || self.is_cancelled()
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::{MessageId, NestId, SpeciesId};

    use crate::cluster::delivery::cast_wait::*;

    #[test]
    fn a_cast_that_follows_its_bird_from_mailbox_to_mailbox_expires_in_the_end() {
        let mut now = Time::from_micros(1 << 40);
        let mut cast =
            CallInfo { deadline: now, ..CallInfo::new(NestId(1), SpeciesId(1), MessageId(1)) };
        let mut moves = || {
            now += KEPT_FOR / 2;
            cast.leave_mailbox(now);
            cast.deadline > now
        };
        assert_eq!((0..100).take_while(|_| moves()).count(), 15);
    }
}
