//! Checks an operation's memory use with a counting allocator.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};

/// `USED`: bytes in use. `MOST`: the peak of `USED` since the last call of [`within`]. Fuzz targets
/// are single-threaded, so the two counters needn't be updated atomically together.
static USED: AtomicIsize = AtomicIsize::new(0);
static MOST: AtomicIsize = AtomicIsize::new(0);

struct Counting;

#[global_allocator]
static COUNTING: Counting = Counting;

fn count(bytes: isize) {
    let used = USED.fetch_add(bytes, Relaxed) + bytes;
    if used > MOST.load(Relaxed) {
        MOST.store(used, Relaxed);
    }
}

// SAFETY: all functions pass their arguments unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller guarantees that the layout is valid.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller guarantees that the layout is valid.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: the caller guarantees that the block and its layout are valid.
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        // SAFETY: the caller guarantees that the block, its layout and the new size are valid.
        unsafe { System.realloc(place, layout, size) }
    }
}

/// Runs `act`, and checks that the memory in use never grows by more than this many bytes.
///
/// # Panics
/// If `act` uses more memory.
#[track_caller]
pub fn within<R>(bytes: usize, act: impl FnOnce() -> R) -> R {
    let before = USED.load(Relaxed);
    MOST.store(before, Relaxed);
    let done = act();
    let most = MOST.load(Relaxed) - before;
    assert!(
        most <= bytes as isize,
        "{most} bytes of memory were used, but only {bytes} are allowed"
    );
    done
}
