//! The work in a bird's row that fails, as operators see it, and what they can do about it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::durable::jobs::queue::Queue;
use crate::durable::jobs::{Stage, StoredJob, type_name};
use crate::durable::record::Record;
use crate::durable::reminders::StoredReminder;
use crate::durable::retry::is_marked;
use crate::runtime::lock;
use crate::store::{Row, Status};

/// Work is a problem once it has failed this often, or is this many microseconds old.
const LASTING_FAILURES: u32 = 3;
const LASTING_AGE: i64 = 30_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WorkKind {
    Job,
    Reminder,
    /// The oldest message of an outbox to one receiver.
    Message,
    /// An outbox message on its way back to its sender.
    Return,
}

/// One piece of work that fails. This is also its form in the JSON API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailingWork {
    pub(crate) bird: BirdName,
    pub(crate) kind: WorkKind,
    /// The name of the job or the reminder, or the receiver of the message.
    pub(crate) name: String,
    /// Tells it from the bird's other work of its kind: a job's key, a message's number, or else the name.
    pub(crate) id: String,
    /// The type of the job, or the wire name of the message.
    #[serde(rename = "type")]
    pub(crate) type_name: String,
    /// `None` if they aren't counted.
    pub(crate) attempts: Option<u32>,
    pub(crate) error: String,
    /// In milliseconds since 1970.
    pub(crate) since_ms: i64,
    /// Set if the work waits for a time. Otherwise `waits_for` says what it waits for.
    pub(crate) next_attempt_ms: Option<i64>,
    pub(crate) waits_for: Option<String>,
}

/// What the last search of the store has found, for each species in this nest's slots.
#[derive(Debug, Default)]
pub(crate) struct Findings(Mutex<BTreeMap<&'static str, Found>>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    /// How many birds have work that fails, and in how many that isn't just a first failure.
    pub(crate) birds: usize,
    pub(crate) lasting: usize,
    /// Some of that work, with what is lasting first.
    pub(crate) work: Vec<FailingWork>,
}

/// Whether a row with this `wake_at` may have a job, a reminder or a return that fails.
pub(crate) fn may_fail(wake_at: i64) -> bool {
    if Queue::of_row(wake_at).is_some() { wake_at & 1 == 1 } else { is_marked(wake_at) }
}

impl FailingWork {
    /// The jobs, reminders and returns of a row that fail. Only its sender's nest knows why a message does.
    pub(crate) fn in_row(row: &Row, record: &Record) -> Vec<Self> {
        let jobs =
            record.jobs.iter().flat_map(|it| &it.list).filter_map(|it| Self::of_job(row, it));
        let reminders = record.reminders.all().iter().filter(|_| row.status == Status::Live);
        jobs.chain(reminders.filter_map(|it| Self::of_reminder(row, it))).collect()
    }

    fn of_job(row: &Row, job: &StoredJob) -> Option<Self> {
        let is_stopped = row.status != Status::Live;
        let next = match job.stage {
            _ if is_stopped => Err("the next bird of this name"),
            Stage::Pausing { until } | Stage::Ended { until, .. } => Ok(until / 1000),
            Stage::Ready { .. } => Err("a slot"),
            Stage::Running { .. } => Err("the attempt that runs"),
        };
        Some(Self {
            bird: row.name.clone(),
            kind: WorkKind::Job,
            name: job.name.as_str().into(),
            id: job.key.clone(),
            type_name: type_name(&job.message).into(),
            attempts: Some(match job.stage {
                Stage::Ended { failures, .. } => failures,
                _ => job.attempts,
            }),
            error: is_stopped
                .then(|| "its bird is stopped".into())
                .or_else(|| job.error.clone())?,
            since_ms: job.started_at / 1000,
            next_attempt_ms: next.ok(),
            waits_for: next.err().map(Into::into),
        })
    }

    fn of_reminder(row: &Row, reminder: &StoredReminder) -> Option<Self> {
        let retry = reminder.retry?;
        Some(Self {
            bird: row.name.clone(),
            kind: if reminder.is_return { WorkKind::Return } else { WorkKind::Reminder },
            name: reminder.name.as_str().into(),
            id: reminder.name.as_str().into(),
            type_name: reminder.value.as_ref().map_or("Reminder", |it| &it.message).into(),
            attempts: Some(retry.failures),
            error: reminder.error.as_deref().unwrap_or("an older nest hasn't stored why").into(),
            since_ms: reminder.due / 1000,
            next_attempt_ms: Some(retry.at / 1000),
            waits_for: None,
        })
    }

    /// Whether this is more than the occasional error that a retry mends.
    pub(crate) fn is_lasting(&self, now: i64) -> bool {
        self.attempts >= Some(LASTING_FAILURES)
            || now.saturating_sub(self.since_ms.saturating_mul(1000)) >= LASTING_AGE
    }
}

impl WorkKind {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Reminder => "reminder",
            Self::Message => "message",
            Self::Return => "return",
        }
    }
}

impl Findings {
    pub(crate) fn set(&self, species: &'static str, found: Found) {
        lock(&self.0).insert(species, found);
    }

    /// Calls `read` for each species.
    pub(crate) fn each<T>(&self, read: impl Fn(&'static str, &Found) -> T) -> Vec<T> {
        lock(&self.0).iter().map(|(species, found)| read(species, found)).collect()
    }
}
