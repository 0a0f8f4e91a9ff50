//! The jobs that a bird has started, until it has handled their results. They are part of its record,
//! so they commit with the turn that starts them.

use bytes::Bytes;
use flock_proto::{BirdName, Event, Shown};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::codec;
use crate::base::error::amounts::check_size;
use crate::durable::format::sentinels::{self, CENTURY, Cause, parked_until};
use crate::durable::format::wake_at::{Queue, WakeAt};
use crate::durable::jobs::interruptions::Interruptions;
use crate::durable::jobs::policy::JobPolicy;
use crate::durable::jobs::retry_budget::RetryBudget;
use crate::durable::retry::Remedy;
use crate::store::Status;

/// How many jobs a bird can have.
pub(crate) const MAX_JOBS: usize = 64;

/// The most bytes that one encoded job may have.
pub(crate) const MAX_VALUE: usize = 64 << 10;

/// The size of all encoded jobs of a bird.
pub(crate) const MAX_INPUTS: usize = 1 << 20;

/// The most bytes that a job's `limit_key` may have.
pub(crate) const MAX_KEY: usize = 255;

/// How long a bird sleeps at most while jobs of several types wait for slots, in microseconds.
pub(crate) const LOOK_AGAIN_AFTER: i64 = 300_000_000;

/// The jobs of a bird, in the order in which it has started them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobList {
    pub(crate) list: Vec<StoredJob>,
    /// If the bird's jobs wait for slots of several types, it wakes at this time in any case. Its row is in the queue
    /// of only one job's type, so a free slot of another type wouldn't wake it.
    pub(crate) look_again: i64,
    /// The key of that job, if it isn't the oldest that waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) queues_for: Option<String>,
}

/// One job. Times are in microseconds since 1970, by the system's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// The two traits are implemented below, because the stage `Parked` has no stored form of its own.
#[serde(remote = "Self")]
pub(crate) struct StoredJob {
    pub(crate) name: BirdName,
    /// A random UUID.
    pub(crate) key: String,
    /// The wire name of the `Done<J>` that takes the result. It also tells the job's type.
    pub(crate) message: String,
    pub(crate) input: Bytes,
    /// When the bird has called `run`.
    pub(crate) started_at: i64,
    /// The span that has started the job, as `spans::current` has encoded it.
    pub(crate) trace: Option<Bytes>,
    /// How many attempts may have begun.
    pub(crate) attempts: u32,
    /// Why the last attempt, or the last delivery of the result, has failed.
    #[serde(serialize_with = "sentinels::write_job_error")]
    #[serde(default, deserialize_with = "sentinels::read_job_error")]
    pub(crate) error: Option<Cause>,
    /// The time of that error, or 0.
    pub(crate) failed_at: i64,
    /// Set once the job must end without a further attempt.
    pub(crate) ends_as: Option<FailureKind>,
    pub(crate) stage: Stage,
    /// The attempts that a death or a leave has cut off.
    #[serde(default, skip_serializing_if = "Interruptions::is_empty")]
    #[serde(rename = "cuts")]
    pub(crate) interruptions: Interruptions,
    /// Set if the job is `Ready`, and waits for its bird's move instead of a slot. Health shows
    /// that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) waits_for_move: bool,
    /// What `Job::limit_key` has returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) limit_key: Option<String>,
    /// Whether the row waits in the queue of that key. It doesn't if the job was stored without this field, or has
    /// got its key later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_queue: bool,
    /// How many attempts were put off. They aren't in `attempts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) put_offs: Option<u32>,
    /// Why the job pauses without an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) put_off_because: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checkpoint: Option<Bytes>,
    /// Set by `ask_until_answered`. The job then ignores the policy's limit on attempts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) never_gives_up: bool,
    /// Set while the running attempt must end, because an operator wants a new one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_restarting: bool,
    #[serde(default, skip_serializing_if = "RetryBudget::is_empty")]
    #[serde(rename = "patience")]
    pub(crate) retry_budget: RetryBudget,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// The job waits for a slot.
    Ready { since: i64 },
    /// An attempt begins once this is committed. `ticket` is a random number that tells it from all
    /// others, also from one with the same number that a rival instance has begun.
    Running {
        #[serde(rename = "claim")]
        ticket: u64,
        nest: String,
        since: i64,
    },
    /// The job waits after an error.
    Pausing { until: i64 },
    /// The bird's method has failed this often to take the result, and gets it again at `until`.
    Ended { result: JobResult, failures: u32, until: i64 },
    /// An ask is too old to be repeated, and waits for an operator.
    #[serde(skip)]
    Parked,
}

/// The encoded output of a job, or why it has none.
pub(crate) type JobResult = Result<Bytes, JobFailure>;

/// Why a job has ended without an output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}{}", Shown(why), if *may_have_run { " (it may have run)" } else { "" })]
#[non_exhaustive]
pub struct JobFailure {
    /// What has ended the job.
    pub kind: FailureKind,
    /// The last error, as a text of up to 1,000 bytes.
    pub why: String,
    /// `false` only if no attempt has begun, if all were [put off](crate::jobs::AttemptError::not_now)
    /// and none has stored a checkpoint, or if the job itself has returned a
    /// [final error](crate::jobs::AttemptError::permanent). Otherwise an attempt may have had its effect: a
    /// request that fails can still have arrived.
    pub may_have_run: bool,
}

/// What has ended a job without an output.
// This is stored, so a new variant needs a new format of the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FailureKind {
    /// An attempt has ended with an error that no further attempt would change.
    Permanent,
    /// The last attempt that the job's policy allows has failed, or was interrupted.
    OutOfAttempts,
    /// The bird has [cancelled](crate::Stored::cancel_job) the job.
    Cancelled,
    /// An operator has dropped the job.
    Dropped,
}

/// The name under which operators see a type of job: `Charge` for the wire name `Done<Charge>`.
pub(crate) fn type_name(message: &str) -> &str {
    message.strip_prefix("Done<").and_then(|rest| rest.strip_suffix('>')).unwrap_or(message)
}

/// Encodes a job, or a value that comes from one.
pub(super) fn encode<T: Serialize + DeserializeOwned>(
    value: &T,
    limit: usize,
) -> Result<Bytes, String> {
    codec::refuse_versions(value)?;
    let bytes = codec::encode_args("a job", value)?;
    check_size("it", bytes.len(), limit)?;
    Ok(bytes)
}

impl StoredJob {
    /// Makes a key in the form of a UUID of version 4, which most providers ask for.
    pub(crate) fn new_key(high: u64, low: u64) -> String {
        let time = high >> 32;
        let variant = 0x8000 | low >> 50;
        let middle = high >> 16 & 0xffff;
        let version = high & 0xfff;
        let node = low & 0xffff_ffff_ffff;
        format!("{time:08x}-{middle:04x}-4{version:03x}-{variant:04x}-{node:012x}")
    }

    /// The number of the last attempt.
    pub(crate) fn number(&self) -> u32 {
        self.attempts.saturating_add(self.put_offs.unwrap_or(0))
    }

    /// The key for limits and fairness.
    pub(crate) fn key_or<'a>(&'a self, bird: &'a BirdName) -> &'a str {
        self.limit_key.as_deref().unwrap_or(bird.as_str())
    }

    /// The queue in which the bird's row waits for a slot. The second queue, if there is one, replaces it while the
    /// row also has a time at which it is due.
    pub(crate) fn queues(&self) -> (Queue, Option<Queue>) {
        let own = Queue::of_type(&self.message);
        let key = self.limit_key.as_ref().filter(|_| self.has_own_queue);
        key.map_or((own, None), |key| (own.of_key(key), Some(own.of_key_with_time(key))))
    }

    /// Whether the policy allows no attempt beyond those that have begun.
    pub(crate) fn is_out_of_attempts(&self, policy: &JobPolicy) -> bool {
        let used = if policy.counts_all_attempts {
            self.interruptions.counted(self.attempts, policy)
        } else {
            self.attempts_without_progress(policy)
        };
        !self.never_gives_up && used >= policy.attempts
    }

    /// How many attempts count against the job since its checkpoint last changed.
    pub(super) const fn attempts_without_progress(&self, policy: &JobPolicy) -> u32 {
        self.interruptions
            .counted(self.attempts, policy)
            .saturating_sub(self.retry_budget.attempts_before_progress)
    }

    /// Attempts that were put off aren't in `attempts`. But one that has stored a checkpoint may have had effects.
    pub(super) const fn may_have_run(&self) -> bool {
        self.attempts > 0 || self.checkpoint.is_some()
    }

    /// The last error, as users see it.
    pub(crate) fn error_text(&self) -> Option<&str> {
        self.error.as_ref().map(Cause::text_for_job)
    }

    /// Whether the job's result is stored with a [crash marker](crate::durable::deaths).
    pub(crate) fn has_crash_marker(&self) -> bool {
        self.error == Some(Cause::CrashMarker)
    }

    /// Whether operators should see the job as failing.
    pub(crate) fn fails(&self) -> bool {
        match self.stage {
            // A first crash marker is no failure, because the result of every job from before a restart gets one.
            Stage::Ended { failures, .. } => failures > u32::from(self.has_crash_marker()),
            // A job that was dropped or cancelled gets no further attempt.
            _ => self.error.is_some() && self.ends_as.is_none(),
        }
    }

    /// When a nest must wake the bird for this job. `None` if the job waits for a slot, not for a time.
    pub(super) fn due_at(&self, now: i64) -> Option<i64> {
        match self.stage {
            // The row stays due during an attempt, so that it is found if its nest dies.
            Stage::Running { since, .. } => Some(WakeAt::found_after(since.min(now))),
            Stage::Ended { until, .. } => Some(until),
            _ if self.ends_as.is_some() => Some(now),
            Stage::Pausing { until } => Some(until),
            Stage::Parked => Some(parked_until(self.failed_at)),
            Stage::Ready { .. } => None,
        }
    }
}

// In these two, `Self::serialize` and `Self::deserialize` are the derived functions.
impl Serialize for StoredJob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let until = match self.stage {
            Stage::Parked => parked_until(self.failed_at),
            Stage::Pausing { until } if until == parked_until(self.failed_at) => {
                until.saturating_add(1)
            }
            _ => return Self::serialize(self, serializer),
        };
        Self::serialize(&Self { stage: Stage::Pausing { until }, ..self.clone() }, serializer)
    }
}

impl<'de> Deserialize<'de> for StoredJob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let job = Self::deserialize(deserializer)?;
        let is_parked = job.stage == Stage::Pausing { until: parked_until(job.failed_at) };
        Ok(if is_parked { Self { stage: Stage::Parked, ..job } } else { job })
    }
}

impl JobList {
    /// The jobs that wait for a slot, each with the time since which it does.
    pub(crate) fn ready(&self) -> impl Iterator<Item = (&StoredJob, i64)> {
        self.list.iter().filter_map(|job| match job.stage {
            Stage::Ready { since } => Some((job, since)),
            _ => None,
        })
    }

    pub(crate) fn waits_in_several_queues(&self) -> bool {
        let mut ready = self.ready().map(|(job, _)| (&job.message, &job.limit_key));
        ready.next().is_some_and(|first| ready.any(|other| other != first))
    }

    /// What [`Self::queues_for`] should be. No search takes rows from the queue of a paused type.
    pub(super) fn choose_queue(&self, is_paused: impl Fn(&StoredJob) -> bool) -> Option<String> {
        let mut ready = self.ready().map(|(job, _)| job);
        ready.next().filter(|oldest| is_paused(oldest))?;
        ready.find(|job| !is_paused(job)).map(|job| job.key.clone())
    }

    /// Since when a row in a queue waits, unless it has a time of its own.
    pub(crate) fn waits_since(wake_at: WakeAt) -> Option<i64> {
        Some(wake_at.time - CENTURY).filter(|since| *since > 0)
    }

    /// The value of the row's column `wake_at`. `other` is the value that the bird's reminders and outbox need.
    pub(crate) fn wake_at(
        &self,
        status: Status,
        other: Option<WakeAt>,
        now: i64,
    ) -> Option<WakeAt> {
        let failing = |time| WakeAt { time, queue: Some(Queue::FAILING), may_fail: true };
        let other_time = other.map(|other| other.time);
        if status != Status::Live {
            return Some(failing(other_time.unwrap_or(i64::MAX)));
        }
        let look_again = self.waits_in_several_queues().then_some(self.look_again);
        let own = self.list.iter().filter_map(|job| job.due_at(now));
        let time = own.chain(look_again).chain(other_time).min();
        let has_failed = self.list.iter().any(|job| job.error.is_some());
        let may_fail = has_failed || other.is_some_and(|other| other.may_fail);
        let chosen = self.ready().find(|(job, _)| self.queues_for.as_ref() == Some(&job.key));
        match chosen.or_else(|| self.ready().next()) {
            Some((job, since)) => {
                let (queue, with_time) = job.queues();
                let queue = time.and(with_time).or(Some(queue));
                // Rows that have nothing due are in the order of their arrival.
                let time = time.unwrap_or(since.saturating_add(CENTURY));
                Some(WakeAt { time, queue, may_fail })
            }
            None if has_failed => time.map(failing),
            // Jobs that are put off wait in the queue `FAILING`, too. Outside the queues, the search that counts them
            // couldn't tell their rows from those with reminders.
            None if self.list.iter().any(|job| job.put_off_because.is_some()) => {
                time.map(|time| WakeAt { may_fail, ..failing(time) })
            }
            None => time.map(|time| WakeAt { time, queue: None, may_fail }),
        }
    }

    /// Retries or drops the job with this key. Returns whether anything has changed. A job that is dropped
    /// ends with a result if `is_taken` says that the bird can take one.
    pub(crate) fn apply_remedy(
        &mut self,
        key: &str,
        remedy: Remedy,
        now: i64,
        is_taken: impl Fn(&StoredJob) -> bool,
    ) -> bool {
        let Some(at) = self.list.iter().position(|job| job.key == key) else { return false };
        let job = &mut self.list[at];
        let is_taken = is_taken(job);
        match (remedy, &mut job.stage) {
            (Remedy::Retry, Stage::Pausing { until } | Stage::Ended { until, .. }) => *until = now,
            (Remedy::Retry, Stage::Parked) => job.stage = Stage::Pausing { until: now },
            (Remedy::Retry, Stage::Ready { .. } | Stage::Running { .. }) => return false,
            (Remedy::Drop, Stage::Ended { .. }) => _ = self.list.remove(at),
            (Remedy::Drop, _) if !is_taken => _ = self.list.remove(at),
            (Remedy::Drop, _) => return job.ends_as.replace(FailureKind::Dropped).is_none(),
        }
        true
    }

    /// The jobs that the bird hasn't cancelled, and so must not be forgotten.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = &StoredJob> {
        self.list.iter().filter(|job| job.ends_as.is_none())
    }

    /// The jobs that stay in the row of a stopped bird.
    pub(crate) fn stopped(mut self: Box<Self>) -> Option<Box<Self>> {
        self.list.retain(|job| job.ends_as.is_none());
        Some(self).filter(|jobs| !jobs.list.is_empty())
    }

    /// The events that report the jobs of a bird that was stopped or deleted.
    pub(crate) fn left(&self, bird: &BirdName, is_erased: bool) -> impl Iterator<Item = Event> {
        self.wanted().map(move |job| {
            let bird = bird.clone();
            let key = job.key.clone();
            Event::JobLeft { bird, job: job.name.clone(), key, is_erased }
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::jobs::stored::*;

    #[test]
    fn a_key_is_a_uuid_of_version_4() {
        assert_eq!(StoredJob::new_key(0, 0), "00000000-0000-4000-8000-000000000000");
        assert_eq!(StoredJob::new_key(!0, !0), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    }
}
