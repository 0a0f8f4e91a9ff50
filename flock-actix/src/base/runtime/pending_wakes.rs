//! Chooses the one thread that does a waker's work, when several threads may call that waker at once.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// Counts the wakes since the work was last done. The thread that adds the first one is responsible for all of them.
///
/// That thread calls [`Self::seen`], does the work, and repeats both until [`Self::try_release`] succeeds. So no wake
/// is lost, and no other thread waits.
#[derive(Default)]
pub(crate) struct PendingWakes(AtomicUsize);

/// The wakes that had arrived when a thread began to work.
#[derive(Clone, Copy)]
pub(crate) struct SeenWakes(usize);

impl PendingWakes {
    /// The caller is responsible from the start.
    pub(crate) const fn claimed() -> Self {
        Self(AtomicUsize::new(1))
    }

    /// Adds a wake. Returns whether this thread is now responsible.
    #[inline]
    pub(crate) fn claim(&self) -> bool {
        self.0.fetch_add(1, SeqCst) == 0
    }

    #[inline]
    pub(crate) fn is_claimed(&self) -> bool {
        self.0.load(SeqCst) > 0
    }

    #[inline]
    pub(crate) fn seen(&self) -> SeenWakes {
        SeenWakes(self.0.load(SeqCst))
    }

    /// Ends this thread's responsibility, unless a further wake has arrived.
    #[inline]
    pub(crate) fn try_release(&self, seen: SeenWakes) -> bool {
        self.0.compare_exchange(seen.0, 0, SeqCst, SeqCst).is_ok()
    }
}
