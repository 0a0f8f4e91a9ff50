//! Reuses the large buffers of messages and links.
//!
//! The allocator returns a large block to the operating system, and the page faults of the next one take longer than
//! sending its bytes. So the process keeps such blocks for as long as large messages keep coming.

use std::ops::RangeInclusive;
use std::sync::Mutex;

use bytes::{Bytes, BytesMut};

use crate::base::runtime::lock;

/// Only a buffer with more capacity than this is reused.
pub(crate) const LARGE: usize = 64 * 1024;

/// The most capacity that all spare buffers have together.
const MAX_BYTES: usize = 32 << 20;

/// A message's buffer has at least this much room to spare, for the fields that follow a large one. Its capacity is
/// also a multiple of this, so that messages of similar lengths can share buffers.
const SLACK: usize = 4096;

static SPARE: Mutex<SpareBuffers> = Mutex::new(SpareBuffers::new());

struct SpareBuffers {
    /// The last one was used most recently, and so is the most likely to be in a CPU cache.
    buffers: Vec<Vec<u8>>,
    capacity: usize,
    /// How many buffers at the start of the list have been there since the last [`free_unused`].
    unused: usize,
}

impl SpareBuffers {
    const fn new() -> Self {
        Self { buffers: Vec::new(), capacity: 0, unused: 0 }
    }

    fn take(&mut self, capacities: RangeInclusive<usize>) -> Option<Vec<u8>> {
        let index =
            self.buffers.iter().rposition(|buffer| capacities.contains(&buffer.capacity()))?;
        self.unused -= usize::from(index < self.unused);
        let buffer = self.buffers.remove(index);
        self.capacity -= buffer.capacity();
        Some(buffer)
    }

    /// Returns the buffer if there is no room for it.
    fn keep(&mut self, mut buffer: Vec<u8>) -> Option<Vec<u8>> {
        if self.capacity + buffer.capacity() > MAX_BYTES {
            return Some(buffer);
        }
        buffer.clear();
        self.capacity += buffer.capacity();
        self.buffers.push(buffer);
        None
    }

    fn take_unused(&mut self) -> Vec<Vec<u8>> {
        let unused: Vec<_> = self.buffers.drain(..self.unused).collect();
        self.capacity -= unused.iter().map(Vec::capacity).sum::<usize>();
        self.unused = self.buffers.len();
        unused
    }
}

/// Returns an empty buffer for a message of this length. Its capacity is little more than that, because
/// a mailbox counts only the length.
#[cold]
pub(crate) fn take_for(length: usize) -> Vec<u8> {
    let least = (length + SLACK).next_multiple_of(SLACK);
    let spare = lock(&SPARE).take(least..=least + least / 4);
    spare.unwrap_or_else(|| Vec::with_capacity(least))
}

/// If a large piece is about to be appended to a small buffer, moves the buffer's content into a large one.
#[inline]
pub(crate) fn reserve(bytes: &mut Vec<u8>, piece: usize) {
    if piece > LARGE && bytes.capacity() <= LARGE {
        let small = std::mem::replace(bytes, take_for(bytes.len() + piece));
        bytes.extend_from_slice(&small);
    }
}

/// Keeps a buffer for reuse if it is large, and else frees it.
pub(crate) fn recycle(buffer: Vec<u8>) {
    if buffer.capacity() > LARGE {
        let refused = lock(&SPARE).keep(buffer);
        drop(refused);
    }
}

/// Frees the buffers that nobody has used since the last call.
pub(crate) fn free_unused() {
    let unused = lock(&SPARE).take_unused();
    drop(unused);
}

/// Frees all spare buffers.
pub(crate) fn free_all() {
    let all = std::mem::replace(&mut *lock(&SPARE), SpareBuffers::new());
    drop(all);
}

/// Tries to make room for `additional` bytes in a link's buffer without allocating, perhaps by moving to a spare buffer.
#[cold]
pub(crate) fn try_grow(bytes: &mut BytesMut, additional: usize) {
    if bytes.len() + additional <= LARGE || bytes.try_reclaim(additional) {
        return;
    }
    // The buffer gets room to grow, so that it isn't copied again soon.
    let least = 2 * bytes.len() + additional;
    let spare = lock(&SPARE).take(least..=8 * least);
    if let Some(spare) = spare {
        move_into(bytes, Bytes::from(spare).into());
    }
}

/// Moves the content of a link's buffer to a new one that just fits, and recycles the old one.
#[cold]
pub(crate) fn shrink(bytes: &mut BytesMut) {
    move_into(bytes, BytesMut::new());
}

fn move_into(bytes: &mut BytesMut, mut new: BytesMut) {
    new.extend_from_slice(bytes);
    bytes.clear();
    recycle(std::mem::replace(bytes, new).into());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_capacities(capacities: &[usize]) -> SpareBuffers {
        let mut spare = SpareBuffers::new();
        for &capacity in capacities {
            assert!(spare.keep(vec![7; capacity]).is_none());
        }
        spare
    }

    fn capacities(buffers: &[Vec<u8>]) -> Vec<usize> {
        buffers.iter().map(Vec::capacity).collect()
    }

    #[test]
    fn a_buffer_of_a_fitting_size_comes_back_empty() {
        let buffer = with_capacities(&[300, 100, 500]).take(200..=400).unwrap();
        assert_eq!((buffer.len(), buffer.capacity()), (0, 300));
    }

    #[test]
    fn only_the_buffers_that_are_in_use_outlast_two_sweeps() {
        let mut spare = with_capacities(&[100, 200, 300]);
        assert!(spare.take_unused().is_empty());
        let used = spare.take(200..=200).unwrap();
        spare.keep(used);
        assert_eq!(capacities(&spare.take_unused()), [100, 300]);
        assert_eq!(capacities(&spare.take_unused()), [200]);
        assert_eq!(spare.capacity, 0);
    }

    #[test]
    fn a_buffer_beyond_the_limit_is_refused() {
        let mut spare = with_capacities(&[MAX_BYTES - 100]);
        assert!(spare.keep(vec![0; 101]).is_some());
        assert!(spare.keep(vec![0; 100]).is_none());
    }
}
