//! A map from the sequence numbers of users' requests to values. Numbers are inserted in ascending
//! order, and removed in roughly the same order.
//!
//! The entries are kept in a queue, which can grow at its end and shrink at its start cheaply. The
//! position of an entry can usually be computed from its number.

use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct RequestMap<T> {
    /// Sorted by number. A removed entry leaves a tombstone (`None`), so that the other entries
    /// keep their positions. Tombstones at the start of the queue are dropped.
    entries: VecDeque<(u64, Option<T>)>,
    /// How many of the entries have a value.
    len: usize,
}

/// The queue is compacted when it has more than `GONE + 3 * len` tombstones. Compaction shifts the
/// entries, so lookups then need a binary search.
const GONE: usize = 1024;

impl<T> Default for RequestMap<T> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), len: 0 }
    }
}

impl<T> RequestMap<T> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The position of this number in the queue. If the number isn't there, returns an error with
    /// the position where it belongs.
    fn find(&self, number: u64) -> Result<usize, usize> {
        let Some((first, _)) = self.entries.front() else { return Err(0) };
        let at = usize::try_from(number.wrapping_sub(*first)).unwrap_or(usize::MAX);
        if self.entries.get(at).is_some_and(|(found, _)| *found == number) {
            return Ok(at);
        }
        self.entries.binary_search_by_key(&number, |(number, _)| *number)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        self.entries.get(self.find(number).ok()?)?.1.as_ref()
    }

    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut T> {
        let at = self.find(number).ok()?;
        self.entries.get_mut(at)?.1.as_mut()
    }

    /// Inserts a value. The number must be greater than all earlier ones.
    pub(crate) fn push(&mut self, number: u64, value: T) {
        self.entries.push_back((number, Some(value)));
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<T> {
        let at = self.find(number).ok()?;
        let removed = self.entries.get_mut(at)?.1.take()?;
        self.len -= 1;
        while self.entries.front().is_some_and(|(_, value)| value.is_none()) {
            self.entries.pop_front();
        }
        if self.entries.len() > 4 * self.len + GONE {
            self.entries.retain(|(_, value)| value.is_some());
        }
        let capacity = self.entries.capacity();
        if capacity > 4 * GONE && self.entries.len() < capacity / 16 {
            // Release the memory after a burst of hundreds of thousands of requests.
            self.entries.shrink_to(2 * self.entries.len());
        }
        Some(removed)
    }

    /// All entries, sorted by number.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.entries.iter().filter_map(|(number, value)| Some((*number, value.as_ref()?)))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut().filter_map(|(_, value)| value.as_mut())
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.entries.front().map(|(number, _)| *number)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::Rng;
    use crate::collections::request_map::*;

    #[test]
    fn numbers_behave_as_in_a_tree() {
        let (mut rng, mut rising, mut tree) = (Rng::new(5), RequestMap::default(), BTreeMap::new());
        let (mut most, mut last) = (0, 0);
        for step in 0..20_000 {
            if step % 2 == 0 {
                // Skip some numbers.
                last += if rng.one_in(20) { 1 + rng.below(9) } else { 1 };
                rising.push(last, step);
                tree.insert(last, step);
            } else {
                // Each entry stays for about a thousand steps. One in ten is removed early.
                let age = if rng.one_in(10) { rng.below(900) } else { 1000 };
                let number = last.saturating_sub(age);
                assert_eq!(rising.remove(number), tree.remove(&number));
            }
            for number in [last, last.saturating_sub(rng.below(2000)), last + 1] {
                assert_eq!(rising.get(number), tree.get(&number));
                assert_eq!(rising.get_mut(number), tree.get_mut(&number));
            }
            assert_eq!((rising.len(), rising.is_empty()), (tree.len(), tree.is_empty()));
            assert_eq!(rising.first(), tree.keys().next().copied());
            assert!(rising.entries.len() <= 4 * rising.len() + GONE);
            most = most.max(rising.len());
            if step % 100 == 0 {
                assert!(rising.iter().eq(tree.iter().map(|(number, step)| (*number, step))));
                assert!(rising.values_mut().eq(tree.values_mut()));
            }
        }
        assert!(most > 900, "{most}");
        // Remove nearly all entries. Those that stay must still be found.
        let (stay, go): (Vec<_>, Vec<_>) = tree.into_keys().partition(|number| number % 9 == 0);
        for number in go {
            assert!(rising.remove(number).is_some());
            assert!(rising.entries.len() <= 4 * rising.len() + GONE);
        }
        assert!(rising.iter().map(|(number, _)| number).eq(stay.iter().copied()));
        for number in stay {
            assert!(rising.get(number).is_some() && rising.remove(number).is_some());
        }
        assert!(rising.entries.is_empty() && rising.entries.capacity() <= 4 * GONE);
    }

    #[test]
    fn an_old_entry_keeps_no_memory_for_removed_ones() {
        let mut rising = RequestMap::default();
        for number in 0..10_000 {
            rising.push(number, ());
            if number > 1 {
                rising.remove(number - 1);
            }
            assert!(rising.entries.len() <= GONE + 4 * rising.len());
        }
        assert_eq!((rising.first(), rising.len()), (Some(0), 2));
    }
}
