//! What a write changes beside the bird's row: the entries of its map, its receipts and its view rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::store::inbox::RowId;
use crate::store::views::ViewChanges;

/// The keys of the items of logs begin with these bytes, and so come after those of all maps.
pub const LOG_KEYS: &[u8] = &[0xff, 1];

/// The fixed cost of each change in [`Changes::weight`], on top of its bytes. So a batch of 4 MiB has at most 16,384
/// changes.
const WEIGHT_OF_EACH: usize = 256;

/// The estimated cost of erasing a map of unknown size.
const WEIGHT_OF_ERASING: usize = 1 << 20;

/// The estimated cost of a trashed range. It is low, because the commit itself removes only a small part of the
/// range.
const WEIGHT_OF_TRASHING: usize = 8 << 10;

/// The part of a [`Write`](super::Write) that goes beside the row. The store applies it together
/// with the row, and only if it accepts the write.
///
/// Entries and receipts belong to the bird's name, and each kind has keys of its own. A key has 1 to
/// 512 bytes, unless a [capability](super::Capabilities) says otherwise. Both outlive the row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// Whether all entries of the name are removed, before `entries` is applied. A store with
    /// [`LOGS`](super::Capabilities::LOGS) keeps those from [`LOG_KEYS`] on.
    pub clears_entries: bool,
    /// The entries whose keys are in these ranges, in the order of their bytes, are removed before
    /// `entries` is applied. Empty unless the store has [`NAMED_MAPS`](super::Capabilities::NAMED_MAPS).
    pub cleared_ranges: Vec<Range<Bytes>>,
    /// The entries in these ranges are trash: Flock never reads or writes them again. The rows that have
    /// them as their source vanish from all views with this write. The store may leave the removal of a
    /// long range to [`expire`](super::Store::expire). Empty unless it has [`LOGS`](super::Capabilities::LOGS).
    pub trashed_ranges: Vec<Range<Bytes>>,
    /// The entries of the bird's maps and logs to add or replace. `None` removes an entry.
    pub entries: BTreeMap<Bytes, Option<Bytes>>,
    /// The receipts to add or replace.
    pub receipts: BTreeMap<Bytes, Receipt>,
    /// What the write does to views. A store without [`views`](super::Store::views) ignores this.
    pub views: ViewChanges,
    /// The rows to remove from the flock's [inbox](super::Store::inbox), if it still has them.
    pub taken_rows: Vec<RowId>,
    /// Those of `taken_rows` whose calls this write carries out. If the inbox lacks one, the store should
    /// accept the [write](super::Write) only as a repeat, so that a row which was removed has no effect.
    /// It must lock these rows before it writes the bird.
    pub required_rows: Vec<RowId>,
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
            && self.trashed_ranges.is_empty()
            && self.taken_rows.is_empty()
            && self.entries.is_empty()
            && self.receipts.is_empty()
            && self.views.rows.is_empty()
    }

    pub(crate) fn clearing() -> Self {
        Self { clears_entries: true, ..Self::default() }
    }

    /// Merges `later`, which was made after these changes, into them.
    pub(crate) fn absorb(&mut self, later: Self) {
        if later.clears_entries {
            self.clears_entries = true;
            self.entries.retain(|key, _| key[..] >= *LOG_KEYS);
        }
        for range in later.cleared_ranges {
            self.entries.retain(|key, _| !range.contains(key));
            if !self.cleared_ranges.contains(&range) {
                self.cleared_ranges.push(range);
            }
        }
        later.trashed_ranges.into_iter().for_each(|range| self.trash(range));
        self.taken_rows.extend(later.taken_rows);
        self.required_rows.extend(later.required_rows);
        self.entries.extend(later.entries);
        self.receipts.extend(later.receipts);
        self.views.absorb(later.views);
    }

    /// Adds a trashed range, and drops what these changes write into it.
    pub(crate) fn trash(&mut self, range: Range<Bytes>) {
        if range.is_empty() {
            return;
        }
        self.entries.extract_if(range.clone(), |_, _| true).for_each(drop);
        for rows in self.views.rows.values_mut() {
            rows.sources.extract_if(range.clone(), |_, _| true).for_each(drop);
        }
        match self.trashed_ranges.iter_mut().find(|trashed| trashed.end == range.start) {
            Some(before) => before.end = range.end,
            None => self.trashed_ranges.push(range),
        }
    }

    /// An estimate of the work for the store, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let entries = self
            .entries
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        let receipts = self.receipts.iter().map(|(key, receipt)| key.len() + receipt.value.len());
        // A write that adds the first entries of a map also sets `clears_entries`. There is usually nothing to clear
        // then, so that doesn't count as erasing.
        let erases =
            (self.clears_entries && self.entries.is_empty()) || !self.cleared_ranges.is_empty();
        let each = entries.chain(receipts).map(|bytes| bytes + WEIGHT_OF_EACH);
        each.chain(erases.then_some(WEIGHT_OF_ERASING)).sum::<usize>()
            + self.trashed_ranges.len() * WEIGHT_OF_TRASHING
            + self.views.weight()
    }
}
