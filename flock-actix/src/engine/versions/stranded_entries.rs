//! The stranded entries of one map: those that can't be downgraded to the previous version of their type.

use std::collections::HashSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::codec;
use crate::base::collections::SortedSet;
use crate::engine::versions::downgrade::Downgrader;
use crate::store::Changes;

pub(crate) struct StrandedEntries {
    downgrader: Downgrader,
    /// The hashes of their encoded keys.
    sealed: HashSet<u64>,
}

impl StrandedEntries {
    pub(crate) fn new(downgrader: Downgrader, loaded: &[(Bytes, Bytes)]) -> Box<Self> {
        let mut all = Box::new(Self { downgrader, sealed: HashSet::new() });
        loaded.iter().for_each(|(key, value)| all.note(key, Some(value)));
        all
    }

    /// Returns the downgrader if any sealed entry is stranded.
    pub(crate) fn any(&self) -> Option<Downgrader> {
        (!self.sealed.is_empty()).then_some(self.downgrader)
    }

    pub(crate) const fn strands(&self, value: &[u8]) -> bool {
        self.downgrader.strands(codec::split_version(value).0)
    }

    /// The keys of the entries that these changes newly strand.
    pub(crate) fn added_by<'a>(&self, changes: &'a Changes) -> SortedSet<&'a Bytes> {
        let added = changes.entries.iter().filter(|(key, value)| {
            value.as_ref().is_some_and(|value| self.strands(value))
                && !self.sealed.contains(&xxh3_64(key))
        });
        added.map(|(key, _)| key).collect()
    }

    pub(crate) fn keep(&mut self, changes: &Changes) {
        if changes.clears_entries {
            self.sealed.clear();
        }
        changes.entries.iter().for_each(|(key, value)| self.note(key, value.as_ref()));
    }

    fn note(&mut self, key: &[u8], value: Option<&Bytes>) {
        if value.is_some_and(|value| self.strands(value)) {
            self.sealed.insert(xxh3_64(key));
        } else {
            self.sealed.remove(&xxh3_64(key));
        }
    }
}
