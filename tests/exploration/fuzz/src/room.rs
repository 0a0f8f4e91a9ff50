//! Checks an operation's memory use with a counting allocator.

#[path = "../../../processes/cluster/src/heap.rs"]
mod heap;

#[global_allocator]
static HEAP: heap::Counted = heap::Counted;

/// Runs `act`, and checks that the memory in use never grows by more than this many bytes.
///
/// # Panics
/// If `act` uses more memory.
#[track_caller]
pub fn within<R>(bytes: usize, act: impl FnOnce() -> R) -> R {
    let (done, most) = heap::peak(act);
    assert!(most <= bytes as i64, "{most} bytes of memory were used, but only {bytes} are allowed");
    done
}
