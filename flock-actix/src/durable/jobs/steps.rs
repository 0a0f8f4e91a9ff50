//! What follows from a job's stage, and from the outcome of its attempt.

use std::time::Duration;

use flock_proto::reminder_backoff;

use crate::base::runtime::panics::caught;
use crate::cluster::delivery::field_rules::Decoder;
use crate::durable::deaths::Deaths;
use crate::durable::format::sentinels::Cause;
use crate::durable::format::time::micros;
use crate::durable::jobs::attempt::{AfterFailure, AttemptError};
use crate::durable::jobs::attempts::LocalAttempt;
use crate::durable::jobs::job::JobType;
use crate::durable::jobs::outcome::Outcome;
use crate::durable::jobs::policy::JobPolicy;
use crate::durable::jobs::stored::{FailureKind, JobFailure, JobResult, Stage, StoredJob};
use crate::durable::retry::shortened;
use crate::durable::storage::Storage;

/// The shortest and the longest pause of a job that this build can't run.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(600);

/// The lower bound keeps a job that asks for no pause from running in a busy loop.
const SHORTEST_PUT_OFF: Duration = Duration::from_millis(100);

/// After a job has waited this many microseconds for its bird's move, its record says so, and health can show it.
const NOTE_MOVE_AFTER: i64 = 5_000_000;

const NOT_TAKEN: &str = "the method that takes its result has failed";
const INTERRUPTED: &str = "its attempt was interrupted";

pub(super) enum Step {
    /// Passes this result to the bird.
    DeliverResult(JobResult),
    /// Stores this in place of the job.
    Update(Box<StoredJob>),
    /// Begins an attempt, if there is a slot.
    Begin,
    /// Drops the attempt that runs.
    Interrupt,
}

/// What a step depends on, apart from the job.
pub(super) struct StepContext<'a> {
    pub(super) now: i64,
    /// `None` if this build doesn't know the job's type.
    pub(super) policy: Option<JobPolicy>,
    pub(super) storage: &'a Storage,
}

impl StepContext<'_> {
    /// Returns the job's next step, or else the time until which it has none. `own` is this nest's attempt
    /// at the job, if it has one.
    pub(super) fn step(&self, job: &StoredJob, own: Option<LocalAttempt>) -> Result<Step, i64> {
        match (&job.stage, own) {
            (Stage::Ended { until, .. }, _) if *until > self.now => Err(*until),
            (Stage::Ended { result, failures, .. }, _)
                if job.has_crash_marker()
                    && let Err(until) = self.storage.deaths.isolation.admit_other(self.now) =>
            {
                let stage = Stage::Ended { result: result.clone(), failures: *failures, until };
                Ok(Step::Update(StoredJob { stage, ..job.clone() }.into()))
            }
            (Stage::Ended { result, .. }, _) => Ok(Step::DeliverResult(result.clone())),
            (_, Some(LocalAttempt::Running { may_stop: true }))
                if job.ends_as.is_some() || job.is_restarting =>
            {
                Ok(Step::Interrupt)
            }
            (Stage::Running { since, .. }, Some(LocalAttempt::Running { .. }))
                if job.interruptions.needs_isolation =>
            {
                match since.saturating_add(job.interruptions.isolation_time()) {
                    end if end > self.now => Err(end),
                    _ => Ok(Step::Update(without_isolation(job).into())),
                }
            }
            (_, Some(LocalAttempt::Running { .. })) => Err(i64::MAX),
            (_, Some(LocalAttempt::Finished(outcome))) => {
                if job.interruptions.needs_isolation {
                    self.storage.deaths.isolation.end_early(self.now);
                }
                Ok(self.after_attempt(&self.with_progress_noted(without_isolation(job)), outcome))
            }
            (Stage::Running { nest, .. }, None) => {
                Ok(self.after_death(&self.with_progress_noted(job.clone()), nest))
            }
            _ if let Some(failure) = self.reason_to_end(job) => {
                Ok(Step::DeliverResult(Err(failure)))
            }
            (Stage::Parked, None) => Err(i64::MAX),
            (Stage::Pausing { until }, None) if *until > self.now => Err(*until),
            (Stage::Pausing { .. } | Stage::Ready { .. }, None) => Ok(Step::Begin),
        }
    }

    /// The job with its retry budget reset, if the attempt that has ended has changed the checkpoint.
    fn with_progress_noted(&self, mut job: StoredJob) -> StoredJob {
        let counted = job.interruptions.counted(job.attempts, &self.policy.unwrap_or_default());
        job.retry_budget.note_end(job.checkpoint.as_deref(), counted);
        job
    }

    fn after_attempt(&self, job: &StoredJob, outcome: Outcome) -> Step {
        let ready = || StoredJob { stage: Stage::Ready { since: self.now }, ..job.clone() };
        match outcome {
            Outcome::Succeeded(output) => Step::DeliverResult(Ok(output)),
            Outcome::Failed(error) => self.after_error(job, error),
            Outcome::Blocked(error) => {
                let mut job = job.clone();
                if job.retry_budget.note_blocked_attempt() {
                    job.interruptions = job.interruptions.with_exemption();
                }
                self.after_error(&job, error)
            }
            Outcome::NotBegun => Step::Update(
                StoredJob { attempts: job.attempts.saturating_sub(1), ..ready() }.into(),
            ),
            Outcome::Interrupted(at) => {
                let stage = at.map_or(Stage::Ready { since: self.now }, |time| Stage::Pausing {
                    until: time.first_time(self.now),
                });
                let mut again = StoredJob {
                    interruptions: job.interruptions.after_leave(),
                    stage,
                    ..job.clone()
                };
                again.interruptions.is_uncounted = !job.is_restarting;
                let interrupted =
                    StoredJob { error: Some(Cause::Error(INTERRUPTED.into())), ..again.clone() };
                self.reason_to_end(&interrupted)
                    .map_or(Step::Update(again.into()), |failure| Step::DeliverResult(Err(failure)))
            }
        }
    }

    /// The record names a running attempt that this nest doesn't know, so its nest or instance must have ended.
    fn after_death(&self, job: &StoredJob, nest: &str) -> Step {
        let why = format!("{INTERRUPTED} on the nest {nest}");
        let mut job = StoredJob {
            interruptions: job.interruptions.after_death(),
            error: Some(Cause::Error(why.as_str().into())),
            ..job.clone()
        };
        if let Some(failure) = self.reason_to_end(&job) {
            return Step::DeliverResult(Err(failure));
        }
        let earliest = self.end_of_pause(&job);
        let until = job.interruptions.plan(earliest, self.now, &self.storage.deaths);
        Step::Update(failed(&job, why, Stage::Pausing { until }, self.now).into())
    }

    fn end_of_pause(&self, job: &StoredJob) -> i64 {
        let policy = self.policy.unwrap_or_default();
        let pause = policy.pause(job.attempts_without_progress(&policy), self.storage.random());
        self.now.saturating_add(micros(pause))
    }

    /// The next step of a job that could begin, if its bird weren't about to move or its nest to leave.
    pub(super) fn wait_for_move(&self, job: &StoredJob) -> Result<Step, i64> {
        let Stage::Ready { since } = job.stage else {
            let ready = StoredJob { stage: Stage::Ready { since: self.now }, ..job.clone() };
            return Ok(Step::Update(ready.into()));
        };
        match since.saturating_add(NOTE_MOVE_AFTER) {
            _ if job.waits_for_move => Err(i64::MAX),
            time if time > self.now => Err(time),
            _ => Ok(Step::Update(StoredJob { waits_for_move: true, ..job.clone() }.into())),
        }
    }

    /// The job with its result and a crash marker. `None` unless the method for that result may have killed a nest.
    pub(super) fn marked(&self, job: &StoredJob, result: &JobResult) -> Option<StoredJob> {
        let deaths = &self.storage.deaths;
        let due = match job.stage {
            Stage::Ended { until, .. } => until,
            _ => job.started_at,
        };
        (job.has_crash_marker() || deaths.suspects(due)).then(|| {
            let failures = failed_deliveries(job).saturating_add(1);
            let until = deaths.end_of_pause(failures);
            let stage = Stage::Ended { result: result.clone(), failures, until };
            StoredJob { error: Some(Cause::CrashMarker), failed_at: self.now, stage, ..job.clone() }
        })
    }

    fn after_error(&self, job: &StoredJob, AttemptError { why, next }: AttemptError) -> Step {
        let give_up = |why, may_have_run| {
            Step::DeliverResult(Err(JobFailure { kind: FailureKind::Permanent, why, may_have_run }))
        };
        let stage = match next {
            AfterFailure::GiveUp { may_have_run } => return give_up(why, may_have_run),
            AfterFailure::TooOld if job.never_gives_up => Stage::Parked,
            AfterFailure::TooOld => return give_up(why, true),
            AfterFailure::OtherBuild => {
                let job = StoredJob { attempts: job.attempts.saturating_sub(1), ..job.clone() };
                return Step::Update(not_runnable(&job, why, self.now).into());
            }
            AfterFailure::PutOff { after, .. } => return self.put_off(job, why, after),
            AfterFailure::Retry(Some(time)) => Stage::Pausing { until: time.first_time(self.now) },
            AfterFailure::Retry(None) => Stage::Pausing { until: self.end_of_pause(job) },
        };
        let job = failed(job, why, stage, self.now);
        self.reason_to_end(&job)
            .map_or(Step::Update(job.into()), |failure| Step::DeliverResult(Err(failure)))
    }

    /// The attempt has had no effect, so the job goes on as if it hadn't begun.
    fn put_off(&self, job: &StoredJob, why: String, after: Duration) -> Step {
        let mut job = StoredJob { attempts: job.attempts.saturating_sub(1), ..job.clone() };
        let asked = micros(after.max(SHORTEST_PUT_OFF));
        let longest = self.policy.unwrap_or_default().put_off_for;
        if job.retry_budget.put_off_for.saturating_add(asked) > micros(longest) {
            let why = format!("it can't be put off for more than {longest:?} in all: {why}");
            return Step::DeliverResult(Err(JobFailure {
                kind: FailureKind::OutOfAttempts,
                why: shortened(why),
                may_have_run: job.may_have_run(),
            }));
        }
        let jitter = asked / 4096 * (self.storage.random() % 1024).cast_signed();
        let pause = asked.saturating_add(jitter);
        job.retry_budget.put_off_for = job.retry_budget.put_off_for.saturating_add(pause);
        let put_off = StoredJob {
            put_offs: Some(job.put_offs.unwrap_or(0).saturating_add(1)),
            put_off_because: Some(why),
            error: None,
            stage: Stage::Pausing { until: self.now.saturating_add(pause) },
            ..job
        };
        Step::Update(put_off.into())
    }

    /// Why a job without a running attempt gets no further one, if that is so.
    fn reason_to_end(&self, job: &StoredJob) -> Option<JobFailure> {
        let is_out_of_attempts = self.policy.is_some_and(|policy| job.is_out_of_attempts(&policy));
        let kind = job.ends_as.or(is_out_of_attempts.then_some(FailureKind::OutOfAttempts))?;
        let why = match kind {
            FailureKind::Cancelled => "the bird has cancelled it",
            FailureKind::Dropped => "an operator has dropped it",
            _ => job.error_text().unwrap_or(INTERRUPTED),
        };
        Some(JobFailure { kind, why: why.into(), may_have_run: job.may_have_run() })
    }
}

/// Begins the job's time of isolation, if it needs one, and returns `None`. If other suspected work runs now, returns
/// the job with a pause until a later time of isolation instead.
pub(super) fn postponed_for_isolation(
    job: &StoredJob,
    now: i64,
    deaths: &Deaths,
) -> Option<StoredJob> {
    let begin = || deaths.isolation.begin(job.interruptions.isolation_time(), now);
    let free_at = job.interruptions.needs_isolation.then(begin)?.err()?;
    let mut job = job.clone();
    job.stage = Stage::Pausing { until: job.interruptions.reserve(free_at, now, deaths) };
    Some(job)
}

/// Adds the `limit_key` to a job that an earlier build has stored without one. `None` unless the policy limits keys.
pub(super) fn with_key(
    job: &StoredJob,
    job_type: &JobType,
    decoder: impl FnOnce() -> Decoder,
) -> Option<StoredJob> {
    let lacks_key = job.limit_key.is_none() && job_type.policy.limits.key.has_any();
    let key =
        lacks_key.then(|| caught(|| (job_type.limit_key)(&decoder(), &job.input)).ok()?)??;
    Some(StoredJob { limit_key: Some(key), ..job.clone() })
}

/// The job as it waits for a slot. `None` if the record says so already.
pub(super) fn lacking_slot(job: &StoredJob, now: i64) -> Option<StoredJob> {
    let since = match job.stage {
        Stage::Ready { .. } if !job.waits_for_move => return None,
        Stage::Ready { since } => since,
        _ => now,
    };
    Some(StoredJob { stage: Stage::Ready { since }, waits_for_move: false, ..job.clone() })
}

/// The job, after this build has failed to read it. The pause equals the job's age, within bounds, so it doubles each
/// time without a counter.
pub(super) fn not_runnable(job: &StoredJob, why: String, now: i64) -> StoredJob {
    let pause = now.saturating_sub(job.started_at).clamp(micros(FIRST_PAUSE), micros(LAST_PAUSE));
    let stage = Stage::Pausing { until: now.saturating_add(pause) };
    failed(job, why, stage, now)
}

/// The job, after the bird's method has failed to take its result.
pub(super) fn not_taken(job: &StoredJob, result: JobResult, why: &str, now: i64) -> StoredJob {
    let failures = failed_deliveries(job).saturating_add(1);
    let until = now.saturating_add(micros(reminder_backoff(failures)));
    let why = format!("{NOT_TAKEN}: {why}");
    failed(job, why, Stage::Ended { result, failures, until }, now)
}

/// The job with its result, but without the crash marker that was added to `original`. The result is due at once.
pub(super) fn unmarked(job: &StoredJob, original: StoredJob, now: i64) -> Option<StoredJob> {
    let Stage::Ended { result, .. } = job.stage.clone() else { return None };
    let failures = failed_deliveries(&original);
    Some(StoredJob {
        stage: Stage::Ended { result, failures, until: now },
        error: original.error.filter(|_| failures > 0),
        failed_at: original.failed_at,
        ..job.clone()
    })
}

const fn failed_deliveries(job: &StoredJob) -> u32 {
    match job.stage {
        Stage::Ended { failures, .. } => failures,
        _ => 0,
    }
}

fn without_isolation(job: &StoredJob) -> StoredJob {
    let mut job = job.clone();
    job.interruptions.needs_isolation = false;
    job
}

fn failed(job: &StoredJob, why: String, stage: Stage, now: i64) -> StoredJob {
    let error = Some(Cause::Error(shortened(why).into()));
    StoredJob { error, failed_at: now, stage, ..job.clone() }
}
