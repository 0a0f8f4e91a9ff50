//! What the current task is within: the body of a transaction, or a job that has outlived its keys.

use std::cell::OnceCell;

use flock_proto::BirdName;

use crate::error::{CallError, RequestError, TransactionRefusal};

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
pub(in crate::durable) fn refuse_in_body(
    mistake: impl FnOnce() -> TransactionRefusal,
) -> Result<(), TransactionRefusal> {
    MISTAKE.try_with(|first| Err(first.get_or_init(mistake).clone())).unwrap_or(Ok(()))
}

pub(crate) fn is_in_body() -> bool {
    MISTAKE.try_with(|_| ()).is_ok()
}

/// Call this before a request changes a durable bird.
pub(crate) fn refuse_request(bird: &BirdName) -> Result<(), RequestError> {
    refuse_in_body(|| TransactionRefusal::Request(bird.as_str().into()))
        .map_err(RequestError::Transaction)
}

/// Such a call would wait for its own transaction, or take effect although that is undone.
#[inline]
pub(crate) fn refuse_plain_call(bird: &BirdName) -> Result<(), CallError> {
    Ok(refuse_in_body(|| TransactionRefusal::PlainCall(bird.as_str().into()))?)
}

pub(crate) fn in_old_job<F: Future>(attempt: F) -> impl Future<Output = F::Output> {
    OLD_JOB.scope((), attempt)
}

pub(super) fn is_in_old_job() -> bool {
    OLD_JOB.try_with(|()| ()).is_ok()
}
