//! Lets a leaving nest wait for the birds that are going to sleep.
//!
//! Such a bird drops its actor first. The nest's core learns of the end later, after the bird's last commit.

use std::sync::Arc;

use tokio::sync::{OwnedRwLockReadGuard, RwLock};

/// The idle ends that haven't been reported to the core yet. Each holds a read lock.
#[derive(Debug, Default)]
pub(crate) struct IdleEnds(Arc<RwLock<()>>);

impl IdleEnds {
    /// Counts an end until the result is dropped.
    pub(crate) fn begin(&self) -> Option<OwnedRwLockReadGuard<()>> {
        self.0.clone().try_read_owned().ok()
    }

    /// Waits for the ends that have begun. Later ones don't count, so they can't prolong the wait.
    pub(crate) async fn reported(&self) {
        drop(self.0.write().await);
    }
}
