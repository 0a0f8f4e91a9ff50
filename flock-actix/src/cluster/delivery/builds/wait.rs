//! What one bird remembers of its search for another build.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::base::codec::Unknown;
use crate::cluster::delivery::builds::Generation;
use crate::cluster::delivery::builds::types::PayloadKind;

/// A bird keeps up to `MAX_STORED` stored values as samples, and up to `MAX_ALIKE` of them with the same unknown
/// fields. A few are enough: if the unknown fields of two values differ, they can't both be the defaults.
const MAX_STORED: usize = 32;
const MAX_ALIKE: usize = 4;

#[derive(Default)]
pub(in crate::cluster::delivery) struct BuildWait {
    /// What the bird couldn't decode completely when it hatched. Kept while it is awake, because another build may
    /// come later.
    pub(super) stored: Vec<StoredValue>,
    pub(super) progress: SearchProgress,
    pub(super) snapshot: UnreadSnapshot,
}

/// What a hatching bird can't read of its snapshot.
#[derive(Default)]
pub(crate) struct UnreadSnapshot {
    /// The fields that its instance can keep.
    pub(crate) kept: Option<Unknown>,
    /// The other fields, and the variants that have become another.
    pub(crate) lost: BTreeSet<String>,
}

#[derive(Clone)]
pub(super) struct StoredValue {
    pub(super) part: PayloadKind,
    pub(super) bytes: Bytes,
    /// The digests of its unknown fields, without and with their values.
    digests: (u64, u64),
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum SearchProgress {
    #[default]
    Unchecked,
    /// None of these builds reads more of the stored values.
    StoredChecked(Generation),
    /// The other builds or the core have yet to answer.
    Waiting(Generation),
    /// The bird can't move to any of these builds.
    Stays(Generation),
}

impl BuildWait {
    pub(super) fn add(
        &mut self,
        part: &PayloadKind,
        digests: (u64, u64),
        bytes: impl FnOnce() -> Bytes,
    ) {
        let is_alike = |value: &&StoredValue| value.part == *part && value.digests.0 == digests.0;
        let mut alike = self.stored.iter().filter(is_alike);
        let has_room = self.stored.len() < MAX_STORED && alike.clone().count() < MAX_ALIKE;
        if has_room && alike.all(|value| value.digests != digests) {
            self.stored.push(StoredValue { part: part.clone(), bytes: bytes(), digests });
        }
    }

    /// Call this before each hatch.
    pub(super) fn forget_stored(&mut self) {
        self.stored.clear();
        if matches!(self.progress, SearchProgress::StoredChecked(_)) {
            self.progress = SearchProgress::Unchecked;
        }
    }
}
