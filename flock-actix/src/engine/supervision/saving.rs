//! Runs the future with which a bird saves its state.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use actix::ResponseFuture;

use crate::base::runtime::panics::caught;

/// Waits for `save`, and returns why it has failed. `limit` resolves to the time that was allowed, once
/// that is over. The future has no access to the actor, so its panic is an error and no crash.
pub(super) async fn saved(
    mut save: ResponseFuture<anyhow::Result<()>>,
    limit: impl Future<Output = Duration>,
) -> Result<(), String> {
    let save = poll_fn(|cx| {
        // The error's `Display` is user code, too.
        let poll = || save.as_mut().poll(cx).map_err(|error| format!("{error:#}"));
        caught(poll).unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    });
    tokio::select! {
        biased;
        saved = save => saved,
        limit = limit => Err(format!("it took longer than {limit:?}")),
    }
}
