//! Limits how many tests of one program keep a core busy at a time.

use std::sync::{Condvar, Mutex, PoisonError};

static TAKEN: Mutex<usize> = Mutex::new(0);
static FREED: Condvar = Condvar::new();

/// The right to keep a core busy. Dropping the value gives it to the next test.
#[derive(Debug)]
#[must_use = "the core is free again at once"]
pub struct Core(());

impl Core {
    /// Waits until fewer tests of this program hold a core than the machine has.
    ///
    /// Eight tests run at a time, which suits those that wait. Eight with a load or a browser would
    /// starve each other.
    pub fn take() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = FREED.wait_while(taken, |taken| *taken >= cores);
        *taken.unwrap_or_else(PoisonError::into_inner) += 1;
        Self(())
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        *TAKEN.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        FREED.notify_one();
    }
}
