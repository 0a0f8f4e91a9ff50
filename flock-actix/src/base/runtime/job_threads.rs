//! The threads on which jobs run, apart from all birds.
//!
//! They belong to the process, and never end. An application's pool of connections outlives its nests,
//! and a connection works only as long as the runtime that has opened it.

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::base::runtime::host::Host;
use crate::base::runtime::tasks;
use crate::base::runtime::threads::{cores, mark_nest_thread};

/// On a small machine, one job that blocks its thread must leave some for the others.
const MIN_THREADS: usize = 4;

static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let threads = cores().max(MIN_THREADS);
    Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("flock jobs")
        .on_thread_start(mark_nest_thread)
        .enable_all()
        .build()
});

/// Starts a task, which is aborted when the returned set is dropped.
pub(crate) fn spawn<T: Send + 'static>(
    host: &Host,
    task: impl Future<Output = T> + Send + 'static,
) -> Result<JoinSet<T>, String> {
    let task = tasks::erased(task);
    let mut tasks = JoinSet::new();
    if host.has_threads() {
        let runtime =
            RUNTIME.as_ref().map_err(|error| format!("no thread for jobs starts: {error}"))?;
        tasks.spawn_on(task, runtime.handle());
    } else {
        tasks.spawn(task);
    }
    Ok(tasks)
}
