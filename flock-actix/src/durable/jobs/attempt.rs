//! What a job gets for one attempt, and the error with which the attempt fails.

use std::fmt::{self, Display};
use std::future::pending;
use std::time::{Duration, SystemTime};

use flock_proto::BirdName;
use tokio::time::Instant;

use crate::durable::format::time::system_time;
use crate::durable::jobs::stored::StoredJob;
use crate::durable::reminders::schedule::Schedule;
use crate::durable::retry::shortened;
use crate::durable::storage::Storage;
use crate::flock::Flock;

/// One attempt at a [job](crate::jobs::Job).
#[derive(Debug)]
pub struct Attempt {
    key: String,
    number: u32,
    started_at: i64,
    bird: BirdName,
    flock: Flock,
}

impl Attempt {
    /// The next attempt at this job.
    pub(crate) fn new(job: &StoredJob, bird: BirdName, flock: Flock) -> Self {
        let key = job.key.clone();
        let number = job.attempts.saturating_add(1);
        Self { key, number, started_at: job.started_at, bird, flock }
    }

    /// Returns a random UUID that is the same for all attempts at this job, and for no other job. Send
    /// it as an idempotency key, so that a repeated request takes effect once.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the number of this attempt. The first is 1.
    pub const fn number(&self) -> u32 {
        self.number
    }

    /// Returns when the bird has started the job. Services forget idempotency keys, often after a day,
    /// so an older job may have to look up what its earlier attempts have done.
    pub fn started_at(&self) -> SystemTime {
        system_time(self.started_at)
    }

    /// Returns the name of the bird that has started the job.
    pub const fn bird(&self) -> &BirdName {
        &self.bird
    }

    /// Returns a handle to the flock, which doesn't keep the nest running.
    pub const fn flock(&self) -> &Flock {
        &self.flock
    }

    /// Resolves when this nest begins to [leave](Flock::leave), as in a deploy. Returns the time that the
    /// attempt has left before its future is dropped.
    ///
    /// An attempt that can't finish in that time should tidy up, and return an error that may pass. It then
    /// doesn't count towards the policy's `attempts`, and the next one begins on another nest.
    pub async fn leaving(&self) -> Duration {
        let Some(storage) = Storage::of(self.flock.plane()) else { return pending().await };
        storage.jobs.leave.begun().await.saturating_duration_since(Instant::now())
    }

    /// Returns the value of this type that was passed to [`Builder::data`](crate::Builder::data), such
    /// as an HTTP client or a pool of connections.
    ///
    /// # Errors
    /// This nest has no such value.
    pub fn data<T: 'static>(&self) -> anyhow::Result<&T> {
        self.flock.plane().settings.data()
    }
}

/// Why an attempt at a [job](crate::jobs::Job) has failed. `?` converts any error into one that may pass, with
/// the text of the error and of its sources.
#[derive(Clone, PartialEq, Eq)]
pub struct AttemptError {
    pub(crate) why: String,
    pub(crate) next: Next,
}

/// What follows a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Another attempt, at this time or after the policy's pause.
    Retry(Option<Schedule>),
    GiveUp {
        may_have_run: bool,
    },
}

impl AttemptError {
    /// An error that may pass. The job is tried again after a pause, if it has attempts left.
    pub fn passing(why: impl Display) -> Self {
        Self::new(why, Next::Retry(None))
    }

    /// A final error, such as a declined card. The job gives up, and tells its bird that it has had
    /// **no effect**, in any attempt.
    pub fn permanent(why: impl Display) -> Self {
        Self::new(why, Next::GiveUp { may_have_run: false })
    }

    /// A final error after which the job may have had its effect.
    pub fn in_doubt(why: impl Display) -> Self {
        Self::new(why, Next::GiveUp { may_have_run: true })
    }

    /// An error that passes after this time, as a `Retry-After` header says. It counts as an attempt.
    ///
    /// The nest logs a warning if the pause is longer than a year, as when `time` is a Unix time.
    pub fn retry_after(time: Duration, why: impl Display) -> Self {
        Self::new(why, Next::Retry(Some(time.into())))
    }

    /// Like [`retry_after`](Self::retry_after), for a point in time.
    pub fn retry_at(time: SystemTime, why: impl Display) -> Self {
        Self::new(why, Next::Retry(Some(time.into())))
    }

    fn new(why: impl Display, next: Next) -> Self {
        Self { why: shortened(format!("{why:#}")), next }
    }
}

// `AttemptError` itself must not implement `Error`, or this impl would overlap with `From<T> for T`.
impl<E: Into<anyhow::Error>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        Self::passing(error.into())
    }
}

impl Display for AttemptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl fmt::Debug for AttemptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AttemptError").field(&self.why).field(&self.next).finish()
    }
}
