//! Tells new calls from those that birds and jobs make. Refusing the latter would waste work that was admitted.

use crate::base::runtime::{activity, threads};

tokio::task_local! {
    static ORIGIN: CallOrigin;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallOrigin {
    External,
    Internal,
}

impl CallOrigin {
    /// The origin of a call that the current code makes: `Internal` within a bird or a job.
    pub(crate) fn current() -> Self {
        // A simulated nest has no thread of its own.
        let is_bird = threads::is_worker() || activity::runs_bird();
        ORIGIN.try_with(|origin| *origin).unwrap_or(if is_bird {
            Self::Internal
        } else {
            Self::External
        })
    }

    pub(crate) fn of_task<F: Future>(self, task: F) -> impl Future<Output = F::Output> {
        ORIGIN.scope(self, task)
    }

    pub(crate) fn of_calls_in<R>(self, run: impl FnOnce() -> R) -> R {
        ORIGIN.sync_scope(self, run)
    }
}
