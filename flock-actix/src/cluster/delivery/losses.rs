//! Counts the frames, messages and answers that this nest has dropped, and the work that its birds have lost.

use std::fmt::Display;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::{NestName, Shown, Time};

use crate::base::error::CallError;
use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
use crate::base::runtime::log_interest::warn_of_loss;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::envelope::Envelope;
use crate::cluster::transport::LogLimiter;

/// This many losses get a warning at once, and then one in each `WARN_EVERY`.
const WARNINGS_AT_ONCE: u32 = 8;
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Losses are a problem in health until there has been none for this long.
const SHOWN_FOR: Duration = Duration::from_secs(600);

/// The latest run of losses of one kind.
#[derive(Debug, Default)]
pub(crate) struct RecentLosses(Mutex<(u64, String, Time)>);

impl RecentLosses {
    /// Returns whether the last loss had the same description.
    pub(crate) fn add(&self, count: u64, description: &str, now: Time) -> bool {
        let (sum, last, at) = &mut *lock(&self.0);
        *sum = count + if now < *at + SHOWN_FOR { *sum } else { 0 };
        *at = now;
        let is_repeat = last == description;
        if !is_repeat {
            description.clone_into(last);
        }
        is_repeat
    }

    /// How many there were, and the description of the last.
    pub(crate) fn get(&self, now: Time) -> Option<(u64, String)> {
        let (sum, last, at) = &*lock(&self.0);
        (*sum > 0 && now < *at + SHOWN_FOR).then(|| (*sum, last.clone()))
    }
}

pub(crate) struct Losses {
    /// Messages that were rejected because a mailbox or a buffer was full.
    pub(crate) overloaded: AtomicU64,
    bad_frames: AtomicU64,
    unknown_frames: AtomicU64,
    lost_casts: AtomicU64,
    lost_answers: AtomicU64,
    pub(crate) recent: RecentLosses,
    /// The instances that have ended before their own work.
    pub(crate) recent_work: RecentLosses,
    work_warnings: LogLimiter,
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
            recent: RecentLosses::default(),
            recent_work: RecentLosses::default(),
            work_warnings: LogLimiter::with(clock.now(), WARNINGS_AT_ONCE, WARN_EVERY),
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

    /// How many casts (messages that need no answer) this nest has dropped, or has sent to a nest that has died.
    pub(crate) fn lost_casts(&self) -> u64 {
        self.lost_casts.load(Ordering::Relaxed)
    }

    /// How many answers were lost, because the link to their caller was full or closed.
    pub(crate) fn lost_answers(&self) -> u64 {
        self.lost_answers.load(Ordering::Relaxed)
    }

    /// Counts and reports lost casts, if there are any.
    #[cold]
    pub(crate) fn lose_casts(&self, count: usize, description: impl Display) {
        if count > 0 {
            self.lost_casts.fetch_add(count as u64, Ordering::Relaxed);
            self.report(count as u64, &description.to_string());
        }
    }

    #[cold]
    pub(crate) fn lose_answer(&self, caller: &NestName) {
        self.lost_answers.fetch_add(1, Ordering::Relaxed);
        self.report(
            1,
            &format!("dropped an answer: the link to the nest {caller} is full or closed"),
        );
    }

    fn report(&self, count: u64, description: &str) {
        let now = self.clock.now();
        // One full mailbox must not use up the warnings of all other birds.
        let is_repeat = self.recent.add(count, description, now);
        let limiter = if is_repeat { &self.repeated_warnings } else { &self.warnings };
        match limiter.allow(now) {
            Some(_) => warn_of_loss!("{description}"),
            None => tracing::debug!("{description}"),
        }
    }

    /// Counts and reports a dropped cast. `bird` may be invalid, because it can come from another nest.
    pub(crate) fn lose_cast(&self, bird: &str, why: &dyn Display) {
        self.lose_casts(1, format_args!("dropped a cast to {}: {why}", Shown(bird)));
    }

    /// Like [`Self::lose_cast`], with the error that a call would have got.
    pub(crate) fn fail_cast(&self, bird: &str, error: &CallError) {
        let why: &dyn Display = match error {
            CallError::Overloaded => {
                &"the waiting messages have used up their memory (`Builder::inbox_bytes`); slow the \
                  sender down with `send` or `try_send`"
            }
            CallError::TimedOut => &"it has found no nest for a minute, or has waited for an hour",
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
        if envelope.counts_if_lost() {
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
}

impl BirdEntry {
    /// Reports work that the end of an instance has cut off. `what` follows the bird's name.
    #[cold]
    pub(crate) fn lose_work(&self, what: &str) {
        // A nest that is shut down ends its birds as a kill would.
        if self.home.is_closed() {
            return;
        }
        let (losses, now) = (&self.home.losses, self.home.now());
        let description = format!("{} {what}", self.name);
        losses.recent_work.add(1, &description, now);
        match losses.work_warnings.allow(now) {
            Some(_) => warn_of_loss!("{description}"),
            None => tracing::debug!("{description}"),
        }
    }

    /// Like [`Self::lose_work`]. The crash has its own warning.
    pub(crate) fn note_crash(&self) {
        let description =
            format!("{} has crashed, which ends its futures and drops its memory", self.name);
        self.home.losses.recent_work.add(1, &description, self.home.now());
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::losses::*;

    #[test]
    fn losses_are_summed_until_there_has_been_none_for_ten_minutes() {
        let (losses, minute) =
            (RecentLosses::default(), |count| Time::default() + Duration::from_mins(count));
        assert_eq!(losses.get(minute(0)), None);
        assert!(!losses.add(2, "first", minute(1)) && !losses.add(3, "last", minute(10)));
        assert_eq!([19, 20].map(|now| losses.get(minute(now))), [Some((5, "last".into())), None]);
        assert!(losses.add(1, "last", minute(30)));
        assert_eq!(losses.get(minute(30)), Some((1, "last".into())));
    }
}
