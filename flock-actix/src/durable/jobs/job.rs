//! [`Job`], and how a durable bird starts, lists and cancels its jobs.

use std::any::{TypeId, type_name};
use std::pin::Pin;

use anyhow::{Context as _, anyhow};
use bytes::Bytes;
use flock_proto::BirdName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::Loss;
use crate::base::error::JobError;
use crate::base::spans;
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::cluster::delivery::payloads::DecodeAs;
use crate::durable::format::receipts::ASK_PREFIX;
use crate::durable::jobs::attempt::{Attempt, AttemptError};
use crate::durable::jobs::checkpoint::{self, CheckpointType};
use crate::durable::jobs::interruptions::Interruptions;
use crate::durable::jobs::policy::JobPolicy;
use crate::durable::jobs::retry_budget::RetryBudget;
use crate::durable::jobs::slots::JobKind;
use crate::durable::jobs::stored::{MAX_KEY, MAX_VALUE, Stage, StoredJob, encode};
use crate::durable::state::stored::Stored;

/// Work in the outside world, such as a payment or a mail. The value holds its arguments.
///
/// ```
/// use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
/// use flock_actix::{Hatch, MethodError, Stored, species};
/// # struct Mailer;
/// # impl Mailer { async fn send(&self, _: &str, _: &str) -> std::io::Result<()> { Ok(()) } }
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Welcome { to: String }
///
/// impl Job for Welcome {
///     type Output = ();
///
///     async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
///         Ok(attempt.data::<Mailer>()?.send(&self.to, attempt.key()).await?)
///     }
/// }
///
/// #[derive(Hatch)]
/// struct User { is_welcomed: Stored<bool> }
///
/// #[species("user", id = u64)]
/// impl User {
///     pub fn sign_up(&mut self, to: String) -> Result<(), MethodError> {
///         self.is_welcomed.run("welcome", Welcome { to })?;
///         Ok(())
///     }
///
///     fn welcomed(&mut self, done: Done<Welcome>) {
///         *self.is_welcomed.write() = done.result.is_ok();
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` isn't a job",
    note = "derive `Serialize` and `Deserialize` for it, and implement `flock_actix::jobs::Job`"
)]
pub trait Job: Serialize + DeserializeOwned + Send + 'static {
    /// What the bird gets after a success. Its encoding can be as large as a state: 1 MiB by default.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// How long an attempt may take, how often it is repeated, and how many run at a time.
    const POLICY: JobPolicy = JobPolicy::new();

    /// The type of the job's [checkpoints](Attempt::checkpoint), as in `CheckpointType::of::<Cursor>()`.
    ///
    /// If it is declared, the [check](crate::Builder::check) reads the stored checkpoints, and no attempt begins
    /// in a build that can't read the last one. Otherwise the check reports them as unchecked.
    const CHECKPOINT: CheckpointType = CheckpointType::UNDECLARED;

    /// Returns whose job this is, such as a tenant or a host, in up to 255 bytes. The keys take turns at the
    /// slots, and [the policy](JobPolicy::at_once_per_key) can limit each. Without a key, the bird is the key.
    fn limit_key(&self) -> Option<String> {
        None
    }

    /// Makes one attempt, on a tokio runtime apart from all birds. It may be repeated even after it has
    /// had its effect, so give [`Attempt::key`] to the service that it calls.
    ///
    /// # Errors
    /// `?` makes an error that may pass, after which the job is tried again. A panic counts as such an error.
    fn run(
        self,
        attempt: Attempt,
    ) -> impl Future<Output = Result<Self::Output, AttemptError>> + Send;
}

/// An attempt that hasn't begun, with its output encoded.
pub(crate) type Work = Pin<Box<dyn Future<Output = Result<Bytes, AttemptError>> + Send>>;

/// What Flock needs to run the stored jobs of one type.
#[derive(Clone, Copy, Debug)]
pub struct JobType {
    pub(crate) type_id: TypeId,
    pub(crate) policy: JobPolicy,
    pub(crate) checkpoint: CheckpointType,
    pub(crate) prepare: fn(&[u8], Attempt) -> Result<Work, String>,
    pub(crate) can_read: fn(&Decoder, &[u8]) -> bool,
    pub(crate) limit_key: fn(&Decoder, &[u8]) -> Option<String>,
}

impl JobType {
    pub(crate) const fn of<J: Job>() -> Self {
        Self {
            type_id: TypeId::of::<J>(),
            policy: J::POLICY,
            checkpoint: J::CHECKPOINT,
            prepare: prepare::<J>,
            limit_key: |decoder, input| {
                let (job, _) = read::<J>(decoder, input).ok()?;
                job.limit_key().filter(|key| key.len() <= MAX_KEY)
            },
            can_read: |decoder, input| read::<J>(decoder, input).is_ok(),
        }
    }

    pub(crate) const fn kind(&self, message: &'static str) -> JobKind {
        JobKind {
            message,
            type_id: self.type_id,
            at_once: self.policy.at_once,
            limits: self.policy.limits,
        }
    }
}

fn read<J: Job>(decoder: &Decoder, input: &[u8]) -> Result<(J, Loss), RejectedValue> {
    decoder.read_work(DecodeAs::Job(&decoder.rules), input)
}

fn prepare<J: Job>(input: &[u8], attempt: Attempt) -> Result<Work, String> {
    let (job, _) = read::<J>(&attempt.decoder, input).map_err(|rejected| match rejected {
        RejectedValue::Renamed(why) => format!("the job is refused: {why}"),
        RejectedValue::Unreadable(why) => why,
    })?;
    let limit = attempt.flock().plane().settings.snapshot_bytes;
    Ok(Box::pin(async move {
        let output = job.run(attempt).await?;
        encode(&output, limit.max(MAX_VALUE)).map_err(|why| {
            AttemptError::in_doubt(format!("it has run, but its output can't be stored: {why}"))
        })
    }))
}

/// A job whose result the bird hasn't handled yet: see [`Stored::jobs`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo {
    /// The name that the bird gave the job.
    pub name: String,
    /// The job's [key](Attempt::key).
    pub key: String,
    /// How many attempts have begun.
    pub attempts: u32,
    /// Whether an attempt is under way.
    pub is_running: bool,
    /// The last error, if there was one.
    pub error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Job,
    Ask,
    EndlessAsk,
}

impl<T> Stored<T> {
    /// Starts a job, and returns its [key](Attempt::key). The job commits with this turn, and never runs
    /// if the turn is undone. It runs until it succeeds or gives up, through moves, deploys and the death
    /// of all nests. Its result then goes to the species' method that takes [`Done<J>`](crate::jobs::Done).
    ///
    /// The `name` is for [`cancel_job`](Self::cancel_job) and for operators. Several jobs may have one
    /// name. A bird's jobs run at the same time, and end in any order.
    ///
    /// Each commit of a bird writes all its jobs, so it has at most 64. For thousands of mails, give
    /// each mail a bird, or start the next batch when one has ended.
    ///
    /// # Errors
    /// See [`JobError`]. Nothing has changed then.
    pub fn run<J: Job>(&mut self, name: &str, job: J) -> Result<String, JobError> {
        self.run_as(Kind::Job, name, job)
    }

    pub(super) fn run_as<J: Job>(
        &mut self,
        role: Kind,
        name: &str,
        job: J,
    ) -> Result<String, JobError> {
        let name = BirdName::new(name)?;
        let storage = self.turns.gate().storage();
        let kinds =
            self.entry.species().map_or(&[][..], |species| storage.jobs.kinds_of(species.name));
        let kind = kinds.iter().find(|kind| kind.type_id == TypeId::of::<J>());
        let kind = kind.ok_or(JobError::NoMethod(type_name::<J>()))?;
        let limit_key = job.limit_key();
        if limit_key.as_ref().is_some_and(|key| key.len() > MAX_KEY) {
            return Err(JobError::NotEncodable(format!(
                "its `limit_key` has more than {MAX_KEY} bytes"
            )));
        }
        let prefix = if role == Kind::Job { "" } else { ASK_PREFIX };
        let key = [prefix, &StoredJob::new_key(storage.random(), storage.random())].concat();
        let now = storage.clocks.system_time();
        let job = StoredJob {
            name,
            key: key.clone(),
            message: kind.message.into(),
            input: encode(&job, MAX_VALUE).map_err(JobError::NotEncodable)?,
            started_at: now,
            trace: spans::current(),
            attempts: 0,
            error: None,
            failed_at: 0,
            ends_as: None,
            stage: Stage::Ready { since: now },
            interruptions: Interruptions::default(),
            waits_for_move: false,
            has_own_queue: limit_key.is_some(),
            limit_key,
            put_offs: None,
            put_off_because: None,
            checkpoint: None,
            never_gives_up: role == Kind::EndlessAsk,
            is_restarting: false,
            retry_budget: RetryBudget::default(),
        };
        let started = self.turns.change(|parts, turn| parts.jobs.start(turn, job));
        if started.is_err() && self.turns.parts().jobs.will_gain_room() {
            self.turns.note_transient_refusal();
        }
        started.map(|()| key)
    }

    /// Cancels the jobs with this name, and returns whether there were any. No further attempt begins,
    /// and one that runs is dropped once this turn is committed.
    ///
    /// Each job still ends with a [`Done`](crate::jobs::Done), which tells whether it may have run. If it has come to a
    /// result meanwhile, the bird gets that.
    pub fn cancel_job(&mut self, name: &str) -> bool {
        self.turns.change(|parts, turn| parts.jobs.cancel(turn, name))
    }

    /// Returns the jobs whose results the bird hasn't handled yet, the oldest first.
    pub fn jobs(&self) -> Vec<JobInfo> {
        let describe = |job: &StoredJob| JobInfo {
            name: job.name.as_str().into(),
            key: job.key.clone(),
            attempts: job.number(),
            is_running: matches!(job.stage, Stage::Running { .. }),
            error: job.error_text().map(String::from),
        };
        self.turns.parts().jobs.all().list.iter().map(describe).collect()
    }

    /// Returns the last [checkpoint](Attempt::checkpoint) of the oldest job with this name. A bird that has
    /// moved can show it to its followers until the next attempt reports.
    ///
    /// In the method that takes a job's [`Done`](crate::jobs::Done), the name means that job.
    ///
    /// # Errors
    /// The checkpoint isn't a `V`, or seems to have a [renamed](crate::Bird::REFUSES_RENAMES) field.
    pub fn job_checkpoint<V: DeserializeOwned>(&self, name: &str) -> anyhow::Result<Option<V>> {
        let parts = self.turns.parts();
        let job = parts.jobs.named(name);
        let Some(bytes) = job.and_then(|job| job.checkpoint.as_ref()) else { return Ok(None) };
        let species = self.entry.species().context("this nest doesn't know the bird's species")?;
        let value = checkpoint::read(&self.entry.home.decoder(species.fields), bytes);
        // One text, because a method's error may show no sources.
        value.map(Some).map_err(|error| anyhow!("{error:#}"))
    }
}
