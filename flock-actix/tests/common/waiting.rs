//! Waits for a condition, with a deadline.
#![allow(dead_code, reason = "each test program uses its own part of it")]

use std::panic::Location;
use std::time::Duration;

/// Long enough even on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Repeats a check until it holds. `what` describes it for the panic.
pub(crate) async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(DEADLINE, wait).await.is_ok(), "waited in vain until {what}");
}

/// Like [`wait_until`], but the panic names the caller's line.
#[track_caller]
pub(crate) fn eventually(holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    let what = format!("the condition at {} holds", Location::caller());
    async move { wait_until(&what, holds).await }
}
