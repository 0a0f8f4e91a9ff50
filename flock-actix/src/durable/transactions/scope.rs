//! What the current task is within: the body of a transaction, or a job that has outlived its keys.

use std::sync::Arc;

use flock_proto::BirdName;

use crate::error::{CallError, TransactionRefusal};

tokio::task_local! {
    /// Sorted.
    static HELD: Arc<[BirdName]>;
    static OLD_JOB: ();
}

pub(super) fn holding<F: Future>(
    birds: Arc<[BirdName]>,
    body: F,
) -> impl Future<Output = F::Output> {
    HELD.scope(birds, body)
}

pub(super) fn is_in_body() -> bool {
    HELD.try_with(|_| ()).is_ok()
}

/// Refuses a plain call that would wait for its own transaction.
#[inline]
pub(crate) fn refuse_if_held(bird: &BirdName) -> Result<(), CallError> {
    match HELD.try_with(|held| held.binary_search(bird).is_ok()) {
        Ok(true) => Err(TransactionRefusal::HeldBird(bird.as_str().into()).into()),
        _ => Ok(()),
    }
}

pub(crate) fn in_old_job<F: Future>(attempt: F) -> impl Future<Output = F::Output> {
    OLD_JOB.scope((), attempt)
}

pub(super) fn is_in_old_job() -> bool {
    OLD_JOB.try_with(|()| ()).is_ok()
}
