//! The application's tokio runtimes from which birds are called, such as the threads of actix-web.
//!
//! Each runtime gets a number at its first call, which selects its data links. Messages keep their
//! order only on one link, so a sender must never change its number:
//!
//! - A task has the number of its runtime, because it may move between the runtime's threads.
//! - Code outside of tasks keeps the number of its thread's first call, because it may enter and
//!   leave runtimes.
//!
//! The next runtime inherits the number of one that has ended, and with it the open links.

use std::cell::Cell;
use std::sync::Mutex;

use tokio::runtime::{Handle, Id};

use crate::base::runtime::{lock, tasks};

/// How many runtimes of a process can have a number at the same time.
const NUMBERS: u8 = 64;

static RUNTIMES: Mutex<Vec<Runtime>> = Mutex::new(Vec::new());

struct Runtime {
    id: Id,
    number: Option<u8>,
    /// Set once the runtime is known to have an I/O driver.
    handle: Option<Handle>,
}

thread_local! {
    /// The number for this thread's code outside of tasks, from its first call on.
    static OF_THREAD: Cell<Option<Option<u8>>> = const { Cell::new(None) };
    /// The runtime of this thread's last call, and its number.
    static LAST: Cell<Option<(Id, Option<u8>)>> = const { Cell::new(None) };
}

/// The number of the calling code. `None` if it has no runtime, or if all numbers were taken.
#[inline]
pub(super) fn number() -> Option<u8> {
    let of_thread = OF_THREAD.get();
    if let Some(number) = of_thread.filter(|_| tokio::task::try_id().is_none()) {
        return number;
    }
    let number = match (Handle::try_current(), LAST.get()) {
        (Ok(runtime), Some((id, number))) if runtime.id() == id => number,
        (Ok(runtime), _) => look_up(&runtime),
        (Err(_), _) => of_thread.flatten(),
    };
    OF_THREAD.set(of_thread.or(Some(number)));
    number
}

/// Keeps the current thread and its runtime from getting a number.
pub(super) fn leave_out() {
    OF_THREAD.set(Some(None));
    LAST.set(Some((Handle::current().id(), None)));
}

/// The runtime that has this number now, if it can read sockets.
pub(super) fn runtime(number: u8) -> Option<Handle> {
    lock(&RUNTIMES).iter().find(|runtime| runtime.number == Some(number))?.handle.clone()
}

#[cold]
fn look_up(runtime: &Handle) -> Option<u8> {
    let (id, mut all) = (runtime.id(), lock(&RUNTIMES));
    let known = all.iter().find(|entry| entry.id == id).map(|entry| entry.number);
    let number = known.unwrap_or_else(|| {
        let number = (0..NUMBERS).find(|free| all.iter().all(|entry| entry.number != Some(*free)));
        all.push(Runtime { id, number, handle: None });
        number
    });
    // A runtime that is shutting down drops a new task at once, which takes the lock.
    drop(all);
    if known.is_none() {
        runtime.spawn(tasks::erased(Registration(id).until_the_end()));
    }
    LAST.set(Some((id, number)));
    number
}

/// Removes a runtime from [`RUNTIMES`] when dropped.
struct Registration(Id);

impl Registration {
    /// Never ends. The runtime drops this task when it shuts down, which removes the registration.
    async fn until_the_end(self) {
        if has_io_driver()
            && let Some(runtime) = lock(&RUNTIMES).iter_mut().find(|entry| entry.id == self.0)
        {
            runtime.handle = Some(Handle::current());
        }
        std::future::pending().await
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        lock(&RUNTIMES).retain(|entry| entry.id != self.0);
    }
}

/// Whether the current runtime was built with `enable_io`. tokio tells that only by a panic.
fn has_io_driver() -> bool {
    #[cfg(all(unix, panic = "unwind"))]
    return super::panics::quietly(tokio::net::UnixStream::pair).is_some_and(|pair| pair.is_ok());
    #[cfg(not(all(unix, panic = "unwind")))]
    false
}
