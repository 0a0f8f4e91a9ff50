//! Limits, progress, asks that never give up, and `until_some`.

use std::fmt::Debug;
use std::time::Duration;

use flock_actix::calls::UntilSome;
use flock_actix::jobs::{Attempt, AttemptError, CutOffAttempt, JobPolicy, JobProgress};
use flock_actix::{BirdName, BirdRef, CallError, Departure, Outgoing, Stored, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wallet::{Export, Wallet, WalletCalls as _};
use crate::{gives, is};

implement!(CutOffAttempt => Clone, Debug, Eq, Send, Sync);
implement!(JobProgress<Export>, UntilSome<u8> => Debug, Send);

const SECOND: Duration = Duration::from_secs(1);

const LIMITED: JobPolicy = JobPolicy::new()
    .at_once_in_flock(2_usize)
    .at_once_per_key(1_usize)
    .rate(2_u32, SECOND)
    .rate_per_key(1_u32, SECOND)
    .put_off_for(SECOND)
    .never_give_up();

fn attempts(attempt: &Attempt) -> [AttemptError; 2] {
    gives::<anyhow::Result<()>>(attempt.report(1_u8));
    gives::<anyhow::Result<()>>(attempt.checkpoint(&1_u8));
    gives::<Duration>(attempt.leaving());
    [AttemptError::not_now(SECOND, "busy"), AttemptError::not_now_for_key(SECOND, 429)]
}

/// A user's generic code has only the released bounds.
async fn write_any<T: Serialize + DeserializeOwned>(
    attempt: &Attempt,
    value: T,
) -> anyhow::Result<()> {
    attempt.checkpoint::<T>(&value).await?;
    attempt.report::<T>(value).await
}

fn read_any<T: DeserializeOwned>(
    attempt: &Attempt,
    state: &Stored<u8>,
) -> [anyhow::Result<Option<T>>; 2] {
    [attempt.last_checkpoint::<T>(), state.job_checkpoint::<T>("export")]
}

fn await_any<B, M, T>(call: Outgoing<B, M>) -> UntilSome<T>
where
    B: flock_actix::Hears<M> + flock_actix::Durable,
    M: Wire + actix::Message<Result = Option<T>>,
    T: Send + 'static,
    Option<T>: Serialize + DeserializeOwned,
{
    call.until_some::<T>()
}

fn calls(state: &mut Stored<u8>, wallet: &BirdRef<Wallet>) {
    let _: Result<String, flock_actix::jobs::JobError> =
        state.ask_until_answered("book", wallet.book(1));
    gives::<Result<i64, CallError>>(wallet.at_least(1).until_some().deadline(SECOND));
}

fn fields(progress: JobProgress<Export>, departure: Departure) {
    let JobProgress { name, key, attempt, is_first, value, .. } = progress;
    let _: (String, String, u32, bool, String) = (name, key, attempt, is_first, value);
    for CutOffAttempt { bird, job, key, number, ran_for, .. } in is::<Vec<_>>(departure.cut_off) {
        let _: (BirdName, String, String, u32, Duration) = (bird, job, key, number, ran_for);
    }
}
