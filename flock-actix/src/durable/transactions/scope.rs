//! What the current task is within: the body of a transaction, or a job that has outlived its keys.

use std::cell::OnceCell;

use flock_proto::BirdName;

use crate::error::{CallError, TransactionRefusal};

tokio::task_local! {
    /// The first mistake of the body that runs.
    static MISTAKE: OnceCell<TransactionRefusal>;
    static OLD_JOB: ();
}

/// Runs the user's code. It fails if anything in it was refused, even if it has ignored that error.
pub(super) async fn as_body<T>(
    body: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    let checked = async {
        let returned = body.await;
        MISTAKE.with(|it| it.get().cloned()).map_or(returned, |mistake| Err(mistake.into()))
    };
    MISTAKE.scope(OnceCell::new(), checked).await
}

#[inline]
pub(super) fn refuse_in_body(
    mistake: impl FnOnce() -> TransactionRefusal,
) -> Result<(), CallError> {
    MISTAKE.try_with(|first| Err(first.get_or_init(mistake).clone().into())).unwrap_or(Ok(()))
}

/// Such a call would wait for its own transaction, or take effect although that is undone.
#[inline]
pub(crate) fn refuse_plain_call(bird: &BirdName) -> Result<(), CallError> {
    refuse_in_body(|| TransactionRefusal::PlainCall(bird.as_str().into()))
}

pub(crate) fn in_old_job<F: Future>(attempt: F) -> impl Future<Output = F::Output> {
    OLD_JOB.scope((), attempt)
}

pub(super) fn is_in_old_job() -> bool {
    OLD_JOB.try_with(|()| ()).is_ok()
}
