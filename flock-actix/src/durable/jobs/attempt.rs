//! What a job gets for one attempt, and the error with which the attempt fails.

use std::fmt::{self, Display};
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::error::{CallError, TransactionRefusal};
use crate::cluster::delivery::field_rules::Decoder;
use crate::durable::format::time::system_time;
use crate::durable::jobs::checkpoint;
use crate::durable::jobs::progress::channel::{Channel, Item};
use crate::durable::jobs::progress::encode_report;
use crate::durable::jobs::stored::{StoredJob, encode};
use crate::durable::reminders::schedule::Schedule;
use crate::durable::retry::shortened;
use crate::engine::flock::Flock;

const IS_OVER: &str =
    "the attempt is over for its bird, which has cancelled the job or has gone on without it";

/// One attempt at a [job](crate::jobs::Job).
#[derive(Debug)]
pub struct Attempt {
    key: String,
    number: u32,
    started_at: i64,
    first_wait: i64,
    bird: BirdName,
    flock: Flock,
    checkpoint: Option<Bytes>,
    pub(super) decoder: Decoder,
    pub(super) channel: Arc<Channel>,
    /// Whether the species has a method that takes this job's `JobProgress`.
    has_report_handler: bool,
}

impl Attempt {
    /// The next attempt at this job.
    pub(crate) fn new(
        job: &StoredJob,
        bird: BirdName,
        flock: Flock,
        decoder: Decoder,
        has_report_handler: bool,
    ) -> Self {
        Self {
            key: job.key.clone(),
            number: job.number().saturating_add(1),
            started_at: job.started_at,
            first_wait: job.retry_budget.first_wait,
            bird,
            flock,
            checkpoint: job.checkpoint.clone(),
            decoder,
            channel: Arc::default(),
            has_report_handler,
        }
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

    /// Whether the receipts for the idempotency keys of earlier attempts may have expired.
    pub(super) fn may_outlive_keys(&self) -> bool {
        let first_began_at = system_time(self.started_at.saturating_add(self.first_wait));
        let age = || self.flock.clock().now().duration_since(first_began_at).unwrap_or_default();
        // Only half the lifetime counts as safe, because the receiver's clock and the store's may differ from this
        // one.
        self.number > 1 && age() > self.flock.plane().settings.keep_keys_for / 2
    }

    /// Returns the name of the bird that has started the job.
    pub const fn bird(&self) -> &BirdName {
        &self.bird
    }

    /// Returns a handle to the flock, which doesn't keep the nest running.
    pub const fn flock(&self) -> &Flock {
        &self.flock
    }

    /// Sends the bird a report of progress, such as the next token of an answer. The bird's method gets the
    /// value as [`JobProgress`](crate::jobs::JobProgress). Each report starts the
    /// [time-out](crate::jobs::JobPolicy::timeout) anew.
    ///
    /// The value may be borrowed: a `&str` arrives as a `String`. One that the method can't read is lost,
    /// with a warning in the log.
    ///
    /// This waits only while the bird is 256 reports or 1 MiB behind.
    ///
    /// # Errors
    /// The attempt is over for its bird, the species has no such method, or the value is larger than a state may be.
    pub async fn report<T: Serialize>(&self, value: T) -> anyhow::Result<()> {
        ensure!(
            self.has_report_handler,
            "nothing would take the report; give the species a method that takes `JobProgress`"
        );
        let value = encode_report(&value, self.flock.plane().settings.snapshot_bytes)
            .map_err(|why| anyhow!("the report can't be sent: {why}"))?;
        ensure!(self.channel.send(Item { value, stored: None }).await, IS_OVER);
        Ok(())
    }

    /// Stores a value with the job, and returns once that is committed. The next attempt gets it from
    /// [`last_checkpoint`](Self::last_checkpoint), also after a kill or a deploy. It starts the time-out anew.
    ///
    /// An attempt that changes the checkpoint has made progress, so the job's earlier failures no longer
    /// [count](crate::jobs::JobPolicy::attempts). Store only how far the job is, and no time or counter of tries.
    ///
    /// # Errors
    /// The attempt is over for its bird, the store fails, or the checkpoints of all the bird's jobs together
    /// would be larger than a state may be.
    pub fn checkpoint<T: Serialize + DeserializeOwned>(
        &self,
        value: &T,
    ) -> impl Future<Output = anyhow::Result<()>> + Send + use<T> {
        let value = encode(value, self.flock.plane().settings.snapshot_bytes);
        let channel = self.channel.clone();
        async move {
            let unstored = |why| anyhow!("the checkpoint can't be stored: {why}");
            let (stored, outcome) = oneshot::channel();
            ensure!(
                channel.send(Item { value: value.map_err(unstored)?, stored: Some(stored) }).await,
                IS_OVER
            );
            channel.wait_for_bird(outcome).await.context(IS_OVER)?.map_err(unstored)
        }
    }

    /// Returns the last [checkpoint](Self::checkpoint) of an earlier attempt, if there is one.
    ///
    /// # Errors
    /// The checkpoint isn't a `T`, or seems to have a [renamed](crate::Bird::REFUSES_RENAMES) field. Pass the
    /// error on with `?`. The job then waits for a build that can read the checkpoint, and loses no attempt.
    pub fn last_checkpoint<T: DeserializeOwned>(&self) -> anyhow::Result<Option<T>> {
        self.checkpoint.as_ref().map(|bytes| checkpoint::read(&self.decoder, bytes)).transpose()
    }

    /// Resolves when this nest begins to [leave](Flock::leave), as in a deploy. Returns the time that the
    /// attempt has left before its future is dropped.
    ///
    /// An attempt that can't finish in that time should tidy up, and return an error that may pass. It then
    /// doesn't count towards the policy's `attempts`, and the next one begins on another nest.
    pub async fn leaving(&self) -> Duration {
        let Some(storage) = self.flock.storage() else { return pending().await };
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
    pub(crate) next: AfterFailure,
}

/// What follows a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterFailure {
    /// Another attempt, at this time or after the policy's pause.
    Retry(Option<Schedule>),
    GiveUp {
        may_have_run: bool,
    },
    /// Another attempt after this time. This one has had no effect.
    PutOff {
        after: Duration,
        is_for_key: bool,
    },
    /// An ask or a transaction can't be repeated safely, because the receipt for its key may have expired.
    TooOld,
    /// This build can't read the checkpoint. The job waits for another, and this attempt doesn't count.
    OtherBuild,
}

impl AttemptError {
    /// An error that may pass. The job is tried again after a pause, if it has attempts left.
    pub fn passing(why: impl Display) -> Self {
        Self::new(why, AfterFailure::Retry(None))
    }

    /// A final error, such as a declined card. The job gives up, and tells its bird that it has had
    /// **no effect**, in any attempt.
    ///
    /// Flock takes your word for it, even if an earlier attempt has timed out. If the error says nothing about
    /// earlier attempts, as with a rejected password, return [`in_doubt`](Self::in_doubt).
    pub fn permanent(why: impl Display) -> Self {
        Self::new(why, AfterFailure::GiveUp { may_have_run: false })
    }

    /// A final error after which the job may have had its effect.
    pub fn in_doubt(why: impl Display) -> Self {
        Self::new(why, AfterFailure::GiveUp { may_have_run: true })
    }

    /// The provider has refused the request without any effect, as with the status 429. The job is tried
    /// again after this time, and up to a quarter more. That uses no attempt, and doesn't set `may_have_run`.
    ///
    /// A job is put off only [for a limited time](crate::jobs::JobPolicy::put_off_for), and for at least 100 ms.
    ///
    /// If the job has stored a checkpoint, `may_have_run` is set all the same.
    pub fn not_now(time: Duration, why: impl Display) -> Self {
        Self::new(why, AfterFailure::PutOff { after: time, is_for_key: false })
    }

    /// Like [`not_now`](Self::not_now). Until then, no other job of this type and
    /// [key](crate::jobs::Job::limit_key) begins either, on any nest. They wait for at most an hour.
    ///
    /// A nest that starts meanwhile doesn't know of that pause.
    pub fn not_now_for_key(time: Duration, why: impl Display) -> Self {
        Self::new(why, AfterFailure::PutOff { after: time, is_for_key: true })
    }

    pub(super) fn too_old(why: &str) -> Self {
        Self::new(why, AfterFailure::TooOld)
    }

    /// An error that passes after this time. It counts as an attempt, which may have had its effect. For a
    /// request that was refused, use [`not_now`](Self::not_now).
    ///
    /// A `time` of a billion seconds (31 years) or more counts as a Unix time, as some services send in their headers.
    pub fn retry_after(time: Duration, why: impl Display) -> Self {
        const EARLIEST_UNIX_TIME: Duration = Duration::from_secs(1_000_000_000);
        match SystemTime::UNIX_EPOCH.checked_add(time) {
            Some(at) if time >= EARLIEST_UNIX_TIME => Self::retry_at(at, why),
            _ => Self::new(why, AfterFailure::Retry(Some(time.into()))),
        }
    }

    /// Like [`retry_after`](Self::retry_after), for a point in time.
    pub fn retry_at(time: SystemTime, why: impl Display) -> Self {
        Self::new(why, AfterFailure::Retry(Some(time.into())))
    }

    fn new(why: impl Display, next: AfterFailure) -> Self {
        Self { why: shortened(format!("{why:#}")), next }
    }
}

// `AttemptError` itself must not implement `Error`, or this impl would overlap with `From<T> for T`.
impl<E: Into<anyhow::Error>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        let error = error.into();
        let next = match error.downcast_ref() {
            Some(CallError::Transaction(TransactionRefusal::KeyTooOld)) => AfterFailure::TooOld,
            _ if checkpoint::has_caused(&error) => AfterFailure::OtherBuild,
            _ => AfterFailure::Retry(None),
        };
        Self::new(error, next)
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
