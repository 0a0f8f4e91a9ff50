//! How a bird has been used since it woke. Only a nest whose birds stay awake keeps this.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::time::Duration;

use flock_proto::Time;

/// A scan may make a few calls to each bird, but makes them in a row. So a bird only counts as hot once it has had
/// this many messages, or two with this pause between them.
const HOT_MESSAGES: u8 = 4;
const HOT_PAUSE: Duration = Duration::from_secs(1);

/// A bird is no longer hot after this long without a message. Otherwise birds that were once hot would crowd out
/// those that are hot now.
const HOT_FOR: Duration = Duration::from_secs(300);

/// A bird that was unused for this long sleeps instead of moving to another nest.
pub(crate) const NOT_WORTH_A_MOVE: Duration = Duration::from_secs(2);

/// Only the bird's own thread writes this.
#[derive(Debug)]
pub(crate) struct UseHistory {
    /// False for a bird that sleeps after its idle time nevertheless.
    pub(crate) stays_awake: bool,
    /// In microseconds.
    last: AtomicU64,
    messages: AtomicU8,
}

impl UseHistory {
    pub(crate) fn new(stays_awake: bool, now: Time) -> Self {
        Self { stays_awake, last: now.as_micros().into(), messages: 0.into() }
    }

    #[inline]
    pub(crate) fn note(&self, now: Time) {
        let messages = self.messages.load(Relaxed);
        if messages < HOT_MESSAGES {
            let is_return = messages > 0 && self.unused_for(now) >= HOT_PAUSE;
            self.messages.store(if is_return { HOT_MESSAGES } else { messages + 1 }, Relaxed);
        }
        self.last.store(now.as_micros(), Relaxed);
    }

    pub(super) fn is_hot(&self, now: Time) -> bool {
        self.messages.load(Relaxed) == HOT_MESSAGES && self.unused_for(now) < HOT_FOR
    }

    /// Whether the bird stays awake, and has had no message for this long.
    pub(crate) fn stays_awake_unused_for(&self, time: Duration, now: Time) -> bool {
        self.stays_awake && self.unused_for(now) >= time
    }

    fn unused_for(&self, now: Time) -> Duration {
        Duration::from_micros(now.as_micros().saturating_sub(self.last.load(Relaxed)))
    }
}
