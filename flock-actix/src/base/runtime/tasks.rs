//! Hides the types of futures from the code that runs them, which shortens the build.
//!
//! The compiler copies tokio's code for a task for each type of future that is spawned. It also copies
//! an `async fn`, with all that it awaits, into each codegen unit that awaits it. A box prevents both,
//! for one allocation. The tasks of actors and of data links have no box, because calls poll them.
//!
//! An `async fn` that a user's program awaits is compiled in that program, even if it isn't generic. To keep
//! a large one in this crate, return its box from a function that is neither generic nor `async`.

use std::pin::Pin;

use crate::base::runtime::task_set;

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Boxes a future that is about to be spawned, or a large one that is awaited in many places.
// If this were inlined, each caller's codegen unit would get its copy of the future again.
#[inline(never)]
pub(crate) fn erased<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}

/// Like [`tokio::spawn`].
#[track_caller]
pub(crate) fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::spawn(erased(task))
}

/// Like [`actix_rt::spawn`]. The task doesn't belong to the bird whose code is running.
#[inline(never)]
#[track_caller]
pub(crate) fn spawn_local<T: 'static>(
    task: impl Future<Output = T> + 'static,
) -> actix_rt::task::JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T>>> = Box::pin(task);
    task_set::spawn_outside(task)
}

/// Like [`spawn_local`], but cheaper within a bird's code, because it returns no handle.
#[track_caller]
pub(crate) fn detach(task: impl Future<Output = ()> + 'static) {
    task_set::detach(Box::pin(task));
}
