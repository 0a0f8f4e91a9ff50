//! What the current task is within: the body of a transaction, or a job that has outlived its keys.

use std::cell::{Cell, OnceCell};
use std::fmt::Display;

use flock_proto::BirdName;

use crate::base::error::{CallError, RequestError, TransactionRefusal};

tokio::task_local! {
    static BODY: Body;
    static OLD_JOB: ();
}

/// What the body that runs has done beside its calls.
#[derive(Default)]
struct Body {
    first_mistake: OnceCell<TransactionRefusal>,
    has_queried: Cell<bool>,
    /// Why a query has failed, if a repeat may succeed.
    outage: OnceCell<String>,
}

/// Runs the user's code. It fails if anything in it was refused, even if it has ignored that error.
pub(super) async fn as_body<T, E: From<TransactionRefusal>>(
    body: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let checked = async {
        let returned = body.await;
        let mistake = BODY.with(|body| body.first_mistake.get().cloned());
        mistake.map_or(returned, |mistake| Err(mistake.into()))
    };
    BODY.scope(Body::default(), checked).await
}

#[inline]
pub(in crate::engine::durable) fn refuse_in_body(
    mistake: impl FnOnce() -> TransactionRefusal,
) -> Result<(), TransactionRefusal> {
    BODY.try_with(|body| Err(body.first_mistake.get_or_init(mistake).clone())).unwrap_or(Ok(()))
}

/// Call this before you read the store on the user's behalf.
pub(crate) fn note_query() {
    let _ = BODY.try_with(|body| body.has_queried.set(true));
}

/// Call this if such a read has failed, and a repeat may succeed.
pub(crate) fn note_outage(why: &dyn Display) {
    let _ = BODY.try_with(|body| _ = body.outage.get_or_init(|| why.to_string()));
}

pub(super) fn has_queried() -> bool {
    BODY.with(|body| body.has_queried.get())
}

pub(super) fn outage() -> Option<String> {
    BODY.with(|body| body.outage.get().cloned())
}

pub(crate) fn is_in_body() -> bool {
    BODY.try_with(|_| ()).is_ok()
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
