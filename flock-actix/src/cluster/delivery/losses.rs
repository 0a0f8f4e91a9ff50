//! Counts the frames, messages and answers that this nest has dropped, and warns of dropped casts.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::Shown;

use crate::base::error::CallError;
use crate::base::runtime::clock::Clock;
use crate::cluster::delivery::call_info::counts_if_lost;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::transport::LogLimiter;

/// This many dropped casts get a warning at once, and then one in each `WARN_EVERY`.
const WARNINGS_AT_ONCE: u32 = 8;
const WARN_EVERY: Duration = Duration::from_secs(10);

pub(crate) struct Losses {
    /// Messages that were rejected because a mailbox or a buffer was full.
    pub(crate) overloaded: AtomicU64,
    bad_frames: AtomicU64,
    unknown_frames: AtomicU64,
    lost_casts: AtomicU64,
    lost_answers: AtomicU64,
    /// The hash of the bird and the cause in the last warning.
    last_warning: AtomicU64,
    warnings: LogLimiter,
    repeated_warnings: LogLimiter,
    clock: Clock,
}

impl Losses {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            overloaded: AtomicU64::default(),
            bad_frames: AtomicU64::default(),
            unknown_frames: AtomicU64::default(),
            lost_casts: AtomicU64::default(),
            lost_answers: AtomicU64::default(),
            last_warning: AtomicU64::default(),
            warnings: LogLimiter::with(clock.now(), WARNINGS_AT_ONCE, WARN_EVERY),
            repeated_warnings: LogLimiter::with(clock.now(), 1, WARN_EVERY * 6),
            clock,
        }
    }

    /// How many received frames couldn't be decoded since the nest started.
    pub(crate) fn bad_frames(&self) -> u64 {
        self.bad_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn count_bad_frame(&self) {
        self.bad_frames.fetch_add(1, Ordering::Relaxed);
    }

    /// How many data frames this nest has skipped, because it doesn't know their kind.
    pub(crate) fn unknown_frames(&self) -> u64 {
        self.unknown_frames.load(Ordering::Relaxed)
    }

    pub(crate) fn count_unknown_frame(&self) {
        self.unknown_frames.fetch_add(1, Ordering::Relaxed);
    }

    /// How many casts (messages that need no answer) this nest has dropped without handling them.
    pub(crate) fn lost_casts(&self) -> u64 {
        self.lost_casts.load(Ordering::Relaxed)
    }

    /// Counts casts whose loss the caller reports.
    pub(crate) fn count_lost_casts(&self, count: usize) {
        self.lost_casts.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Counts and logs a dropped cast. `bird` may be invalid, because it can come from another nest.
    #[cold]
    pub(crate) fn lose_cast(&self, bird: &str, why: &dyn Display) {
        self.count_lost_casts(1);
        let text = format!("dropped a cast to {}: {why}", Shown(bird));
        // One full mailbox must not use up the warnings of all other birds.
        let hash = flock_proto::hash64(&text);
        let is_repeat = self.last_warning.swap(hash, Ordering::Relaxed) == hash;
        let limiter = if is_repeat { &self.repeated_warnings } else { &self.warnings };
        match limiter.allow(self.clock.now()) {
            Some(_) => tracing::warn!("{text}"),
            None => tracing::debug!("{text}"),
        }
    }

    /// Like [`Self::lose_cast`], with the error that a call would have got.
    pub(crate) fn fail_cast(&self, bird: &str, error: &CallError) {
        let why: &dyn Display = match error {
            CallError::Overloaded => {
                &"its mailbox or a buffer on the way is full; send more slowly, or call \
                  `ctx.set_mailbox_capacity` in `started`"
            }
            CallError::TimedOut => {
                &"it didn't reach the bird's mailbox in time, or has waited there for an hour"
            }
            error => error,
        };
        self.lose_cast(bird, why);
    }

    /// Drops a message because a queue is full. A call fails with `Overloaded`; a cast is counted
    /// as lost.
    pub(crate) fn lose(&self, bird: &str, envelope: Envelope) {
        self.overloaded.fetch_add(1, Ordering::Relaxed);
        self.fail(bird, envelope, CallError::Overloaded);
    }

    /// Drops a message. A call fails with `error`, and a cast is counted as lost.
    pub(crate) fn fail(&self, bird: &str, envelope: Envelope, error: CallError) {
        let info = envelope.info();
        if counts_if_lost(info.is_call, info.message) {
            self.fail_cast(bird, &error);
            envelope.disarm();
        } else {
            envelope.fail(error);
        }
    }

    pub(crate) fn fail_all(
        &self,
        bird: &str,
        messages: impl IntoIterator<Item = Envelope>,
        error: &CallError,
    ) {
        messages.into_iter().for_each(|envelope| self.fail(bird, envelope, error.clone()));
    }

    /// How many answers were lost since start, because a link was full or there was no route.
    pub(crate) fn lost_answers(&self) -> u64 {
        self.lost_answers.load(Ordering::Relaxed)
    }

    pub(super) fn count_lost_answer(&self) {
        self.lost_answers.fetch_add(1, Ordering::Relaxed);
    }
}
