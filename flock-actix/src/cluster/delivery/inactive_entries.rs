//! The entries of the bird table that have no running instance. A periodic check fails their overdue
//! calls, retries unanswered lookups, and removes expired entries.
//!
//! While many birds move, the list has tens of thousands of entries. So the check visits them in chunks, and a round
//! over all of them may take several ticks.

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::base::runtime::lock;
use crate::cluster::delivery::bird_entry::BirdEntry;

const CHUNK: usize = 256;

/// Generic only for the tests.
pub(super) struct InactiveEntries<E = BirdEntry> {
    /// `None` once the list is closed. Each entry holds the data plane, which holds this list. An
    /// entry that was added after the last check would therefore keep the whole nest in memory.
    list: Mutex<Option<VecDeque<Arc<E>>>>,
}

/// One check of all entries that were in the list when it began.
#[derive(Default)]
pub(super) struct Round {
    /// How many entries at the front of the list are still to be checked.
    unchecked: usize,
    /// The addresses of the entries that stay. An entry may have been added twice.
    kept: HashSet<usize>,
    /// How long each entry that waits for the core has waited.
    pub(super) waits: Vec<Duration>,
}

impl Round {
    pub(super) const fn is_over(&self) -> bool {
        self.unchecked == 0
    }
}

impl<E> InactiveEntries<E> {
    pub(super) const fn new() -> Self {
        Self { list: Mutex::new(Some(VecDeque::new())) }
    }

    pub(super) fn add(&self, entry: Arc<E>) {
        if let Some(list) = &mut *lock(&self.list) {
            list.push_back(entry);
        }
    }

    /// Includes the entries that are being checked.
    pub(super) fn entries(&self) -> Vec<Arc<E>> {
        lock(&self.list).iter().flatten().cloned().collect()
    }

    pub(super) fn begin_round(&self) -> Round {
        Round { unchecked: lock(&self.list).as_ref().map_or(0, VecDeque::len), ..Round::default() }
    }

    /// Checks the next entries of a round, and removes those for which `stays` returns `false`. Only one task may call this.
    pub(super) fn check_chunk(
        &self,
        round: &mut Round,
        mut stays: impl FnMut(&Arc<E>, &mut Vec<Duration>) -> bool,
    ) {
        let count = round.unchecked.min(CHUNK);
        round.unchecked -= count;
        let chunk: Vec<_> = lock(&self.list).iter().flatten().take(count).cloned().collect();
        let kept: Vec<_> = chunk
            .iter()
            .filter(|entry| {
                let address = Arc::as_ptr(entry).addr();
                !round.kept.contains(&address)
                    && stays(entry, &mut round.waits)
                    && round.kept.insert(address)
            })
            .collect();
        // `chunk` outlives the lock, because the drop of an entry can run user code.
        if let Some(list) = &mut *lock(&self.list) {
            list.drain(..count);
            list.extend(kept.into_iter().cloned());
        }
    }

    pub(super) fn close(&self) {
        *lock(&self.list) = None;
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::delivery::inactive_entries::*;

    #[test]
    fn a_round_checks_each_entry_once_in_chunks_and_hides_none_meanwhile() {
        let list = InactiveEntries::new();
        let entries: Vec<_> = (0..CHUNK * 2).map(Arc::new).collect();
        entries.iter().chain(&entries[..1]).for_each(|entry| list.add(entry.clone()));
        let mut round = list.begin_round();
        let mut checked_in_chunks = Vec::new();
        while !round.is_over() {
            let mut checked = 0;
            list.check_chunk(&mut round, |entry, _| {
                assert!(list.entries().contains(entry));
                checked += 1;
                entry.is_multiple_of(2)
            });
            checked_in_chunks.push(checked);
        }
        assert_eq!(checked_in_chunks, [CHUNK, CHUNK, 0]);
        assert_eq!(list.entries(), Vec::from_iter(entries.into_iter().step_by(2)));
    }
}
