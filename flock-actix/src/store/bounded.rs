//! Reads that are bounded in bytes.

use bytes::Bytes;

use crate::store::Row;

/// How much a read needs to return. A store may return more bytes, but never more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// The number of a bird's entries.
    pub entries: usize,
    /// The size of a record, or of a bird's keys and values together.
    pub bytes: usize,
}

impl Bounds {
    /// Makes bounds from their fields.
    pub const fn new(entries: usize, bytes: usize) -> Self {
        Self { entries, bytes }
    }

    /// Whether a page of entries has reached these bounds, so that more may follow.
    pub(crate) fn are_reached_by(self, page: &[(Bytes, Bytes)]) -> bool {
        let bytes = page.iter().map(|(key, value)| key.len() + value.len());
        page.len() >= self.entries || bytes.sum::<usize>() >= self.bytes
    }
}

/// What [`Store::preview`](super::Store::preview) returns for one bird.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preview {
    /// The bird's row. Its record is empty if it was left out.
    pub row: Row,
    /// The size of the record if it was left out, and otherwise 0.
    pub omitted: usize,
    /// All entries that the name had together with this row, in the order of their keys. `None` if
    /// they were left out.
    pub entries: Option<Vec<(Bytes, Bytes)>>,
}

impl Preview {
    /// Makes a preview from its fields.
    pub const fn new(row: Row, omitted: usize, entries: Option<Vec<(Bytes, Bytes)>>) -> Self {
        Self { row, omitted, entries }
    }
}

/// What [`Store::preview_with_keys`](super::Store::preview_with_keys) returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PreviewsWithKeys {
    /// The birds that have a row, in any order.
    pub previews: Vec<Preview>,
    /// For each name, also one without a row: the keys of all its receipts, or `None` if they were left
    /// out. The keys of expired receipts may be among them.
    pub receipt_keys: Vec<Option<Vec<Bytes>>>,
}

impl PreviewsWithKeys {
    /// Makes the value from its fields.
    pub const fn new(previews: Vec<Preview>, receipt_keys: Vec<Option<Vec<Bytes>>>) -> Self {
        Self { previews, receipt_keys }
    }
}
