//! Measures how many bytes of heap memory an operation takes, by counting allocations.
//!
//! The program must use [`Counted`] as its global allocator. Only requested sizes are counted. The
//! system's allocator needs more: about 8 bytes for each allocation, plus rounding.

// This module needs `unsafe` to implement a global allocator, which is the only way to see every
// allocation.
#![expect(unsafe_code, reason = "GlobalAlloc is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// Wraps the system allocator, and counts allocated bytes while [`growth`] or [`peak`] runs.
#[derive(Debug)]
pub struct Counted;

/// Whether allocations are counted. Disabled during timing runs, because counting adds overhead.
static COUNTS: AtomicBool = AtomicBool::new(false);
/// Whether anything was ever counted. `BYTES` can't tell, because other threads free memory, too.
static HAS_COUNTED: AtomicBool = AtomicBool::new(false);
static BYTES: AtomicI64 = AtomicI64::new(0);
/// The maximum of `BYTES` since [`peak`] last reset it.
static PEAK: AtomicI64 = AtomicI64::new(0);
/// Ensures that only one measurement runs at a time.
static TURN: Mutex<()> = Mutex::new(());

fn count(bytes: i64) {
    if COUNTS.load(Ordering::Relaxed) {
        HAS_COUNTED.store(true, Ordering::Relaxed);
        let now = BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes;
        PEAK.fetch_max(now, Ordering::Relaxed);
    }
}

// SAFETY: all four functions pass their arguments unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: the caller guarantees that the layout is valid.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        // SAFETY: the caller guarantees that the layout is valid.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as i64 - layout.size() as i64);
        // SAFETY: the caller guarantees that the block, its layout and the new size are valid.
        unsafe { System.realloc(at, layout, size) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        // SAFETY: the caller guarantees that the block and its layout are valid.
        unsafe { System.dealloc(at, layout) }
    }
}

/// Runs `work`, and returns the net heap growth in bytes. Allocations by other threads are
/// included.
///
/// # Panics
/// If the program's global allocator isn't [`Counted`], because nothing could be measured.
pub fn growth<T>(work: impl FnOnce() -> T) -> (T, i64) {
    let turn = TURN.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    COUNTS.store(true, Ordering::Relaxed);
    drop(std::hint::black_box(Box::new([0_u8; 64])));
    assert!(HAS_COUNTED.load(Ordering::Relaxed), "the allocator doesn't count");
    let before = BYTES.load(Ordering::Relaxed);
    let done = work();
    let bytes = BYTES.load(Ordering::Relaxed) - before;
    COUNTS.store(false, Ordering::Relaxed);
    drop(turn);
    (done, bytes)
}

/// Runs `work`, and returns the peak heap growth in bytes. Allocations by other threads are
/// included.
///
/// # Panics
/// If the program's global allocator isn't [`Counted`], because nothing could be measured.
pub fn peak<T>(work: impl FnOnce() -> T) -> (T, i64) {
    let ((done, peak), _) = growth(|| {
        let before = BYTES.load(Ordering::Relaxed);
        PEAK.store(before, Ordering::Relaxed);
        let done = work();
        (done, PEAK.load(Ordering::Relaxed) - before)
    });
    (done, peak)
}
