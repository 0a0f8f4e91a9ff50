//! The work in a bird's row that fails, as operators see it, and what they can do about it.

use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::codec;
use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::durable::format::record::Record;
use crate::durable::format::sentinels::Cause;
use crate::durable::jobs::backlog::Backlogs;
use crate::durable::jobs::stored::{FailureKind, Stage, StoredJob, type_name};
use crate::durable::jobs::waits::LongWaits;
use crate::durable::outbox::stored::EncodedUndelivered;
use crate::durable::reminders::stored::StoredReminder;
use crate::durable::retry::compact;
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
    /// A row of the inbox.
    Inbox,
}

/// What work waits for, if not for a time. The HTTP API shows these spellings, and the live page compares them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Awaited {
    /// The bird can't wake.
    #[serde(rename = "its bird")]
    Bird,
    #[serde(rename = "the next bird of this name")]
    NextBird,
    #[serde(rename = "a slot")]
    Slot,
    #[serde(rename = "the attempt that runs")]
    Attempt,
    /// The outbox tries again by itself.
    #[serde(rename = "a few seconds")]
    Repeat,
    #[serde(rename = "`flockctl drop`")]
    Drop,
    #[serde(rename = "`flockctl resume`")]
    Resume,
    #[serde(rename = "an operator")]
    Operator,
    /// From a nest of a later version.
    #[serde(untagged)]
    Other(String),
}

pub(crate) type FailingWork = crate::base::documents::FailingWork<BirdName, WorkKind, Awaited>;

/// The wake-ups of one bird that have failed in a row.
#[derive(Clone, Debug)]
pub(crate) struct FailedWakeUps {
    pub(crate) count: u32,
    /// In microseconds since 1970.
    pub(crate) last_at: i64,
    pub(crate) why: Arc<str>,
}

/// What the last search of this nest's shards has found, for each species.
#[derive(Debug, Default)]
pub(crate) struct FailureSummaries(Mutex<SortedMap<&'static str, FailureSummary>>);

#[derive(Clone, Debug, Default)]
pub(crate) struct FailureSummary {
    /// How many birds have work that fails, and in how many of them that is more than an occasional error.
    pub(crate) birds: usize,
    pub(crate) lasting: usize,
    /// Some of that work, with the lasting failures first.
    pub(crate) work: Vec<FailingWork>,
    pub(crate) long_waits: Option<LongWaits>,
    pub(crate) backlogs: Backlogs,
}

impl FailingWork {
    /// The failing jobs, reminders and returned messages of a row. Messages in the outbox aren't included, because
    /// only their sender's nest knows why they fail. If the bird's `wake_ups` fail, all work that was due at the last
    /// one counts as failing.
    pub(crate) fn in_row(
        row: &Row,
        record: &Record,
        wake_ups: Option<&FailedWakeUps>,
    ) -> Vec<Self> {
        let is_live = row.status == Status::Live;
        let missed = |due: i64| wake_ups.filter(|wake_ups| is_live && due <= wake_ups.last_at);
        let jobs = record.jobs.iter().flat_map(|jobs| &jobs.list).filter_map(|job| {
            let due = match job.stage {
                Stage::Pausing { until } | Stage::Ended { until, .. } => until,
                Stage::Ready { since } | Stage::Running { since, .. } => since,
                Stage::Parked => i64::MAX,
            };
            match missed(due) {
                // An operator has dropped the job. It only waits for its bird to wake and take that result.
                Some(_) if job.ends_as == Some(FailureKind::Dropped) => None,
                Some(wake_ups) => Some(Self::of_job(row, job).held_up_by(wake_ups)),
                None => (!is_live || job.fails()).then(|| Self::of_job(row, job)),
            }
        });
        let reminders = record.reminders.all().iter().filter(|_| is_live);
        let reminders = reminders.filter_map(|reminder| match missed(reminder.fires_at()) {
            Some(wake_ups) => Some(Self::of_reminder(row, reminder).held_up_by(wake_ups)),
            // A first crash marker is no failure, because every reminder that was due at a restart gets one.
            None if reminder.has_crash_marker() && reminder.failures() == 1 => None,
            None => reminder.retry.map(|_| Self::of_reminder(row, reminder)),
        });
        jobs.chain(reminders).collect()
    }

    pub(super) fn of_job(row: &Row, job: &StoredJob) -> Self {
        let is_stopped = row.status != Status::Live;
        let next = match job.stage {
            _ if is_stopped => Err(Awaited::NextBird),
            Stage::Parked => Err(Awaited::Drop),
            Stage::Pausing { until } | Stage::Ended { until, .. } => Ok(until / 1000),
            Stage::Ready { .. } => Err(Awaited::Slot),
            Stage::Running { .. } => Err(Awaited::Attempt),
        };
        Self {
            bird: row.name.clone(),
            kind: WorkKind::Job,
            name: job.name.as_str().into(),
            id: job.key.clone(),
            type_name: type_name(&job.message).into(),
            limit_key: job.limit_key.clone(),
            attempts: Some(match job.stage {
                Stage::Ended { failures, .. } => failures,
                _ => job.attempts,
            }),
            error: if is_stopped {
                "its bird is stopped".into()
            } else {
                job.error_text().unwrap_or_default().into()
            },
            since_ms: job.started_at / 1000,
            next_attempt_ms: next.as_ref().ok().copied(),
            waits_for: next.err(),
        }
    }

    fn of_reminder(row: &Row, reminder: &StoredReminder) -> Self {
        let returned = reminder.value.as_ref().filter(|_| reminder.is_return);
        let returned =
            returned.and_then(|value| codec::decode::<EncodedUndelivered>(&value.bytes).ok());
        Self {
            bird: row.name.clone(),
            kind: if reminder.is_return { WorkKind::Return } else { WorkKind::Reminder },
            name: returned.as_ref().map_or(&reminder.name, |returned| &returned.to).as_str().into(),
            id: reminder.name.as_str().into(),
            type_name: compact(reminder.value.as_ref().map_or("Reminder", |value| &value.message)),
            limit_key: None,
            attempts: Some(reminder.failures()),
            error: reminder
                .error
                .as_ref()
                .map_or("an earlier version of Flock hasn't stored why", Cause::text)
                .into(),
            since_ms: reminder.due / 1000,
            next_attempt_ms: Some(reminder.fires_at() / 1000),
            waits_for: None,
        }
    }

    fn held_up_by(self, FailedWakeUps { count, why, .. }: &FailedWakeUps) -> Self {
        Self {
            attempts: self.attempts.max(Some(*count)),
            error: format!("its bird can't wake: {why}"),
            next_attempt_ms: None,
            waits_for: Some(Awaited::Bird),
            ..self
        }
    }

    #[cfg(feature = "http")]
    pub(crate) fn waits_for_its_bird(&self) -> bool {
        self.waits_for == Some(Awaited::Bird)
    }

    /// Whether this is more than an occasional error that the next retry overcomes.
    pub(crate) fn is_lasting(&self, now: i64) -> bool {
        self.attempts >= Some(LASTING_FAILURES)
            || now.saturating_sub(self.since_ms.saturating_mul(1000)) >= LASTING_AGE
    }
}

impl Record {
    /// When the job with this key, or the reminder with this name, has last failed.
    #[cfg(feature = "http")]
    pub(crate) fn failed_at(&self, kind: WorkKind, id: &str) -> i64 {
        let time = if kind == WorkKind::Job {
            self.jobs
                .iter()
                .flat_map(|jobs| &jobs.list)
                .find(|job| job.key == id)
                .map(|job| job.failed_at)
        } else {
            let named = self.reminders.all().iter().filter(|reminder| reminder.name.as_str() == id);
            named.filter_map(|reminder| Some(reminder.retry?.failed_at())).max()
        };
        time.unwrap_or(0)
    }
}

impl WorkKind {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Reminder => "reminder",
            Self::Message => "message",
            Self::Return => "return",
            Self::Inbox => "inbox",
        }
    }
}

impl FailureSummaries {
    pub(crate) fn set(&self, species: &'static str, found: FailureSummary) {
        lock(&self.0).insert(species, found);
    }

    pub(crate) fn each<T>(&self, read: impl Fn(&'static str, &FailureSummary) -> T) -> Vec<T> {
        lock(&self.0).iter().map(|(species, found)| read(species, found)).collect()
    }
}
