//! Tells a slow connection from a dead one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::base::runtime::lock;

/// The time of a connection's last activity: it got a new statement, received bytes from the server, or became
/// writable again.
#[derive(Clone, Debug)]
pub(super) struct Activity(Arc<Mutex<Instant>>);

impl Activity {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Runs the future that drives the connection. It has no timers, so each poll is activity.
    pub(super) async fn watch<T>(self, driver: impl Future<Output = T>) -> T {
        let mut driver = std::pin::pin!(driver);
        std::future::poll_fn(|cx| {
            *lock(&self.0) = Instant::now();
            driver.as_mut().poll(cx)
        })
        .await
    }

    /// Waits for a statement, unless the connection is silent for `limit`.
    pub(super) async fn unless_silent<T>(
        &self,
        limit: Duration,
        statement: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut statement, mut since) = (std::pin::pin!(statement), Instant::now());
        loop {
            if let Ok(result) = timeout_at(since + limit, &mut statement).await {
                return Some(result);
            }
            since = Some(*lock(&self.0)).filter(|last| *last > since)?;
        }
    }
}
