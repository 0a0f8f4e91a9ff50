//! Runs user code outside of birds, such as the `drop` of messages, so that it can't block the control
//! thread.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::base::runtime::tasks;
use crate::base::runtime::threads::Executor;

#[derive(Default)]
pub(crate) struct SideThread {
    /// Not set in the simulator, which uses the calling thread instead.
    pub(crate) thread: OnceLock<Executor>,
}

impl SideThread {
    /// Work runs in the order in which it was submitted.
    pub(super) fn run(&self, work: impl FnOnce() + Send + 'static) {
        let Some(thread) = self.thread.get() else { return work() };
        thread.spawn(async move { work() });
    }

    /// Runs a task on the side thread, or on the current runtime if there is none.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self.thread.get() {
            Some(thread) => _ = thread.spawn(task),
            // There is no runtime while a simulated host is being dropped.
            None => drop(Handle::try_current().map(|runtime| runtime.spawn(tasks::erased(task)))),
        }
    }

    /// Waits before a call is repeated. The timer runs on the side thread, so the caller's runtime needs no timers.
    /// Ends early if this nest shuts down.
    pub(crate) async fn pause(&self, time: Duration) {
        let (timer, elapsed) = oneshot::channel::<()>();
        self.spawn(async move {
            tokio::time::sleep(time).await;
            drop(timer);
        });
        let _ = elapsed.await;
    }
}
