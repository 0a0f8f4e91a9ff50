//! What a write changes beside the bird's row: the entries of its map, its receipts and its view rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::store::views::ViewChanges;

/// What a change weighs apart from its bytes. So a batch of 4 MiB has at most 16,384 changes.
const WEIGHT_OF_EACH: usize = 256;

/// What it weighs to erase a map of unknown size.
const WEIGHT_OF_ERASING: usize = 1 << 20;

/// The part of a [`Write`](super::Write) that goes beside the row. The store applies it together
/// with the row, and only if it accepts the write.
///
/// Entries and receipts belong to the bird's name, and each kind has keys of its own. A key has 1 to
/// 512 bytes, unless a [capability](super::Capabilities) says otherwise. Both outlive the row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// Whether all entries of the name are removed, before `entries` is applied.
    pub clears_entries: bool,
    /// The entries whose keys are in these ranges, in the order of their bytes, are removed before
    /// `entries` is applied. Empty unless the store has [`NAMED_MAPS`](super::Capabilities::NAMED_MAPS).
    pub cleared_ranges: Vec<Range<Bytes>>,
    /// The entries of the bird's maps to add or replace. `None` removes an entry.
    pub entries: BTreeMap<Bytes, Option<Bytes>>,
    /// The receipts to add or replace.
    pub receipts: BTreeMap<Bytes, Receipt>,
    /// What the write does to views. A store without [`views`](super::Store::views) ignores this.
    pub views: ViewChanges,
}

/// A note that a bird has handled a keyed call or messages from an outbox, or a part of a kept copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// What the bird has noted, which the store doesn't read.
    pub value: Bytes,
    /// The receipt expires this long after it was last written, by the store's clock. At most 100
    /// years.
    pub life: Duration,
}

impl Changes {
    /// Returns whether nothing changes.
    pub fn is_empty(&self) -> bool {
        !self.clears_entries
            && self.cleared_ranges.is_empty()
            && self.entries.is_empty()
            && self.receipts.is_empty()
            && self.views.rows.is_empty()
    }

    pub(crate) fn clearing() -> Self {
        Self { clears_entries: true, ..Self::default() }
    }

    /// Adds changes that come after these.
    pub(crate) fn absorb(&mut self, later: Self) {
        if later.clears_entries {
            self.clears_entries = true;
            self.entries.clear();
        }
        for range in later.cleared_ranges {
            self.entries.retain(|key, _| !range.contains(key));
            if !self.cleared_ranges.contains(&range) {
                self.cleared_ranges.push(range);
            }
        }
        self.entries.extend(later.entries);
        self.receipts.extend(later.receipts);
        self.views.absorb(later.views);
    }

    /// An estimate of the work for the store, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let entries =
            self.entries.iter().map(|(key, it)| key.len() + it.as_ref().map_or(0, Bytes::len));
        let receipts = self.receipts.iter().map(|(key, it)| key.len() + it.value.len());
        // The first entries of a map come with a clearing, too, which usually finds nothing.
        let erases =
            (self.clears_entries && self.entries.is_empty()) || !self.cleared_ranges.is_empty();
        let each = entries.chain(receipts).map(|bytes| bytes + WEIGHT_OF_EACH);
        each.chain(erases.then_some(WEIGHT_OF_ERASING)).sum::<usize>() + self.views.weight()
    }
}
