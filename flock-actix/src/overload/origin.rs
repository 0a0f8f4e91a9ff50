//! Tells new calls from those that birds and jobs make. Refusing the latter would waste work that was admitted.

use crate::runtime::{activity, threads};

tokio::task_local! {
    static ORIGIN: Origin;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Outside,
    Inside,
}

impl Origin {
    /// Where the code runs that makes a call now.
    pub(crate) fn current() -> Self {
        // A simulated nest has no thread of its own.
        let is_bird = threads::is_worker() || activity::runs_bird();
        ORIGIN.try_with(|origin| *origin).unwrap_or(if is_bird {
            Self::Inside
        } else {
            Self::Outside
        })
    }

    pub(crate) fn of_task<F: Future>(self, task: F) -> impl Future<Output = F::Output> {
        ORIGIN.scope(self, task)
    }

    pub(crate) fn of_calls_in<R>(self, run: impl FnOnce() -> R) -> R {
        ORIGIN.sync_scope(self, run)
    }
}
