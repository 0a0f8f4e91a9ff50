//! Jobs, asks, `deliver`, and schedules.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::time::{Duration, SystemTime};

use flock_actix::jobs::{
    Ask, Attempt, AttemptError, Done, FailureKind, Job, JobError, JobFailure, JobInfo, JobPolicy,
};
use flock_actix::reminders::{Schedule, When};
use flock_actix::{
    BirdName, BirdRef, Flock, NameError, NestName, OutboxError, RequestError, Stored,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::till::{
    Card, Till, TillAddMessage, TillCalls as _, TillSendBillMessage, TillShowMessage,
};

implement!(Attempt => Debug, Send, Sync);
implement!(AttemptError => Clone, Debug, Display, Eq, From<anyhow::Error>, From<std::io::Error>, Send, Sync);
implement!(Done<Card>, Ask<Till, TillShowMessage> => Serialize, DeserializeOwned, Send);
implement!(Done<Card> => Debug, actix::Message<Result = ()>);
implement!(Ask<Till, u8> => Debug);
implement!(Ask<Till, TillShowMessage> => Job<Output = u64>);
implement!(FailureKind, JobPolicy => Copy, Debug, Eq, Send, Sync);
implement!(FailureKind, JobFailure => Serialize, DeserializeOwned);
implement!(JobError, JobFailure => Clone, Eq, Error, Send, Sync);
implement!(JobError => From<NameError>);
implement!(JobInfo => Clone, Debug, Eq, Send, Sync);
implement!(JobPolicy => Default);
implement!(Duration, Schedule, SystemTime => When);

/// A job needs neither `Clone` nor `Debug`.
#[derive(Serialize, Deserialize)]
struct Mail;

impl Job for Mail {
    type Output = String;

    const POLICY: JobPolicy = JobPolicy::new()
        .timeout(Duration::from_secs(1))
        .attempts(1_u32)
        .backoff(Duration::from_secs(1), Duration::from_secs(2))
        .at_once(1_usize);

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        let _: (&str, SystemTime) = (attempt.key(), attempt.started_at());
        let _: anyhow::Result<&u8> = attempt.data::<u8>();
        let _: [AttemptError; 5] = [
            AttemptError::passing("why"),
            AttemptError::permanent(1),
            AttemptError::in_doubt(String::new()),
            AttemptError::retry_after(Duration::ZERO, "why"),
            AttemptError::retry_at(SystemTime::now(), "why"),
        ];
        Ok(String::new())
    }
}

const fn at_compile_time(attempt: &Attempt) -> (u32, &BirdName, &Flock) {
    (attempt.number(), attempt.bird(), attempt.flock())
}

fn state(state: &mut Stored<u8>, till: &BirdRef<Till>, when: impl When, later: impl When) {
    let _: Result<String, JobError> = state.run::<Mail>("mail", Mail);
    let _: Result<String, JobError> = state.ask::<Till, TillShowMessage>("show", till.show());
    let _: bool = state.cancel_job("mail");
    for JobInfo { name, key, attempts, is_running, error, .. } in crate::is::<Vec<_>>(state.jobs())
    {
        let _: (String, String, u32, bool, Option<String>) =
            (name, key, attempts, is_running, error);
    }
    // The receiver's method may return nothing, or a `Result` without a value.
    let _: [Result<(), OutboxError>; 3] = [
        state.deliver::<Till, _>(till, TillAddMessage { line: 1, cents: 1 }),
        state.deliver(till, TillSendBillMessage { to: 1 }),
        state.send(till, TillSendBillMessage { to: 1 }),
    ];
    let _: [Result<(), RequestError>; 2] =
        [state.remind("tea", when), state.remind_with("tea", later, &1_u8)];
}

fn results(Done { name, key, attempts, job, result, .. }: Done<Mail>, nest: NestName) {
    let _: (String, String, u32, Mail) = (name, key, attempts, job);
    if let Err(JobFailure { kind, why, may_have_run, .. }) = crate::is::<Result<String, _>>(result)
    {
        let _: (FailureKind, String, bool) = (kind, why, may_have_run);
    }
    let _ = [
        FailureKind::Permanent,
        FailureKind::OutOfAttempts,
        FailureKind::Cancelled,
        FailureKind::Dropped,
    ];
    let _: fn(NameError) -> JobError = JobError::BadName;
    let _ = [
        JobError::TooMany,
        JobError::NotEncodable(String::new()),
        JobError::NoMethod("Mail"),
        JobError::OldNest(nest),
    ];
}

#[cfg(feature = "cron")]
#[test]
fn the_released_cron_expressions_have_their_times() {
    use flock_actix::reminders::{Cron, CronError};

    implement!(Cron => Clone, Debug, Eq, Serialize, DeserializeOwned, When, Send, Sync);
    implement!(CronError => Clone, Eq, Error, Send, Sync);
    const HOUR: u64 = 3600;
    const DAY: u64 = 24 * HOUR;
    // The first day of 1970 was a Thursday.
    for (expression, zone, seconds) in [
        ("0 3 * * MON-FRI", "Europe/Berlin", 2 * HOUR),
        ("*/15 * * * * *", "UTC", 15),
        ("0 0 L JAN *", "UTC", 30 * DAY),
        ("0 0 * * MON#2", "UTC", 11 * DAY),
        ("0 0 20 * 7", "UTC", 3 * DAY),
        ("@daily", "UTC", DAY),
    ] {
        let next = Cron::new(expression, zone).unwrap().next_after(SystemTime::UNIX_EPOCH);
        assert_eq!(
            next,
            Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)),
            "{expression}"
        );
    }
    let Err(CronError::Expression { expression, why, .. }) = Cron::new("soon", "UTC") else {
        panic!("the expression is wrong")
    };
    let _: [String; 2] = [expression, why];
    assert_eq!(Cron::new("@daily", "Atlantis"), Err(CronError::Zone("Atlantis".to_owned())));
}
