//! Limits how many birds of one species save their state at the same time on this nest. Thousands of
//! birds may become idle or end together, and all of them write to the same database.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::cluster::delivery::ending::Ending;

/// Idle birds have time, and go on answering while they wait. A low limit leaves most of the
/// database to the calls.
const IDLE_SAVES: usize = 32;

/// Birds that move or stop have callers waiting, and a leaving nest has a deadline.
const OTHER_SAVES: usize = 256;

/// Idle birds have a queue of their own, so that no move waits behind them.
#[derive(Debug)]
pub(crate) struct SaveLimit {
    idle: Arc<Semaphore>,
    other: Arc<Semaphore>,
}

/// Allows one bird to save until it is dropped.
pub(crate) struct SavePermit {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for SaveLimit {
    fn default() -> Self {
        let limit = |saves| Arc::new(Semaphore::new(saves));
        Self { idle: limit(IDLE_SAVES), other: limit(OTHER_SAVES) }
    }
}

impl SaveLimit {
    /// Waits until one more bird may save. Birds get their permits in the order in which they asked.
    pub(crate) fn permit(&self, why: Ending) -> impl Future<Output = SavePermit> + use<> {
        let queue = if why == Ending::Idle { &self.idle } else { &self.other };
        let acquired = queue.clone().acquire_owned();
        // The semaphore is never closed.
        async { SavePermit { _permit: acquired.await.ok() } }
    }
}
