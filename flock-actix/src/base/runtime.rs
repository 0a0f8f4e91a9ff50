//! Threads, sockets and clocks, of this machine or of a simulated host, the process's logger, and files with secrets.

pub(crate) mod activity;
pub(crate) mod around;
pub(crate) mod backoff;
pub(crate) mod bugs;
pub(crate) mod cached;
mod callers;
pub(crate) mod clock;
pub(crate) mod handler_times;
pub(crate) mod heap;
pub(crate) mod host;
pub(crate) mod inline;
pub(crate) mod io_delegation;
pub(crate) mod job_threads;
pub(crate) mod log_interest;
pub(crate) mod panics;
pub(crate) mod pending_wakes;
pub(crate) mod persistent_actor;
pub(crate) mod process;
pub(crate) mod signals;
pub(crate) mod sockets;
pub(crate) mod task_set;
pub(crate) mod tasks;
#[cfg(feature = "testing")]
pub(crate) mod test_time;
pub(crate) mod text_file;
pub(crate) mod threads;
pub(crate) mod time_slice;
pub(crate) mod watched;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, ignoring poisoning. This is safe because the protected data is valid after every
/// individual update.
#[inline]
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
