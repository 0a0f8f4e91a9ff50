//! Ends a nest when the last handle to it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::base::runtime::threads;
use crate::engine::flock::parts::NestParts;

/// The drop polls, because it may run within any async runtime, or without one.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// All handles that keep the nest running share one `ShutdownGuard`.
pub(super) struct ShutdownGuard {
    nest: Arc<NestParts>,
    leaves: AtomicBool,
}

impl ShutdownGuard {
    pub(super) const fn new(nest: Arc<NestParts>) -> Self {
        Self { nest, leaves: AtomicBool::new(false) }
    }

    pub(super) fn leave_on_drop(&self) {
        self.leaves.store(true, Ordering::Relaxed);
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        let nest = &self.nest;
        if !*self.leaves.get_mut() || (nest.core.is_closed() && !nest.leave.has_begun()) {
            return nest.shut_down();
        }
        drop(nest.leave.outcome(nest));
        // The leave may need this very thread.
        if threads::is_nest_thread() || !nest.threads.executors.host.has_threads() {
            return;
        }
        let began = Instant::now();
        let has_time = || {
            began.elapsed() < nest.plane.settings.leave_timeout
                || !nest.plane.shutdown.time_to_leave(nest.plane.now()).is_zero()
        };
        while !nest.has_ended() && has_time() {
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
