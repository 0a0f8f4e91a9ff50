//! Reports hatches to the nest's core, in batches.
//!
//! Thousands of birds may start together, and each message to the core costs a lock, a clock
//! reading and perhaps the wake-up of a thread.

use std::cell::RefCell;
use std::sync::Arc;

use flock_proto::Input;

use crate::base::runtime::tasks;
use crate::cluster::delivery::DataPlane;

/// The maximum number of hatch reports per batch. Kept small, because one bird that blocks the
/// thread delays the whole batch.
const MAX_REPORTS: usize = 16;

thread_local! {
    /// This thread's batch of unsent hatch reports, and the nest that they belong to.
    static HATCHED: RefCell<(Option<Arc<DataPlane>>, Vec<Input>)> =
        const { RefCell::new((None, Vec::new())) };
}

/// Adds a hatch report to this thread's next batch for the nest's core.
pub(super) fn add(plane: &Arc<DataPlane>, hatched: Input) {
    // Simulated nests share a thread, so the current batch may belong to another nest. If so, flush
    // it first.
    if HATCHED.with_borrow(|(of, _)| of.as_ref().is_some_and(|of| !Arc::ptr_eq(of, plane))) {
        flush();
    }
    let count = HATCHED.with_borrow_mut(|(of, inputs)| {
        of.get_or_insert_with(|| plane.clone());
        inputs.push(hatched);
        inputs.len()
    });
    match count {
        // The first report schedules the flush. Tasks run in spawn order, so all bird tasks that
        // are already spawned run before the flush.
        1 => drop(tasks::spawn_local(async { flush() })),
        MAX_REPORTS => flush(),
        _ => {}
    }
}

pub(super) fn flush() {
    // Don't keep the thread-local borrowed while sending, because the code that receives the
    // reports may borrow it too. `take` releases the borrow first.
    if let (Some(plane), inputs) = HATCHED.take() {
        plane.nest.submit_all(inputs);
    }
}
