//! Grows the heap in one step for many small allocations.

use std::hint::black_box;

/// The maximum heap growth per step, in bytes. An allocator may serve a larger request with `mmap`,
/// and then the heap wouldn't grow.
const MOST: usize = 60_000;

/// Grows the current thread's heap in one step, ahead of many small allocations that total `bytes`.
///
/// Without this, glibc would make a system call every few allocations. The reason is that glibc
/// grows the heap of a non-main thread only as far as the current allocation needs.
pub(crate) fn make_room(bytes: usize) {
    drop(black_box(Vec::<u8>::with_capacity(bytes.min(MOST))));
}
