//! Grows the heap in one step for many small allocations.

use std::hint::black_box;

/// Maximum size of the allocation that grows the heap. Allocators may serve a larger one by `mmap`,
/// which doesn't grow the heap.
const MOST: usize = 60_000;

/// Grows the current thread's heap in one step, ahead of many small allocations that total `bytes`.
///
/// Without this, glibc's allocator makes a system call every few allocations. On threads other than
/// the main thread, it extends the heap only enough for the current allocation.
pub(crate) fn make_room(bytes: usize) {
    drop(black_box(Vec::<u8>::with_capacity(bytes.min(MOST))));
}
