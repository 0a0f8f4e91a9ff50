//! Lets a leaving nest wait for the birds that are going to sleep.
//!
//! A bird that goes to sleep drops its actor, waits for its last commit, and only then tells the nest's core.

use std::sync::Arc;

use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// Tracks the birds that are going to sleep. Each holds a read lock until it has told the core.
#[derive(Debug, Default)]
pub(crate) struct IdleEnds(Arc<RwLock<()>>);

impl IdleEnds {
    /// Tracks one bird until the guard is dropped. Returns `None` if `reported` is already waiting.
    pub(crate) fn begin(&self) -> Option<OwnedRwLockReadGuard<()>> {
        self.0.clone().try_read_owned().ok()
    }

    /// Waits until all tracked birds have told the core. Birds that go to sleep later don't prolong the wait.
    pub(crate) async fn reported(&self) {
        drop(self.0.write().await);
    }
}
