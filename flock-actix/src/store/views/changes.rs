//! What a bird's commit does to views.
//!
//! For a build that knows nothing of views, a trigger on `flock_birds` leaves the gaps. A store
//! gets that trigger with its first view, and newer builds turn it off for their own commits.
//!
//! In PostgreSQL, each commit takes an advisory lock in shared mode before it reads the list of views, and a
//! declaration takes that lock in exclusive mode. Otherwise a bird that is being created could escape both the scan
//! and its gap.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::views::ViewId;

/// The fixed cost of each row or source in [`ViewChanges::weight`], on top of its bytes.
const WEIGHT_OF_EACH: usize = 256;

/// The estimated cost of erasing one row together with all others of its bird.
const WEIGHT_OF_ERASED: usize = 64;

/// The rows of each source. Every source is less than the bytes `ff ff`.
pub type Sources = BTreeMap<Bytes, Vec<StoredRow>>;

/// What an accepted [`Write`](crate::store::Write) does to the active views of its flock.
///
/// If the bird is [deleted](crate::store::Status::Deleted), the store ignores the fields, and removes
/// the bird's rows and gaps from all views.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ViewChanges {
    /// The views that the write keeps up to date. In each other view of the species, the bird gets a gap without a
    /// claim or an error.
    pub kept: Kept,
    /// The changes to some of the views that are kept.
    pub rows: BTreeMap<ViewId, RowChanges>,
    /// About how many rows are removed with the maps that are cleared or deleted, in all views.
    pub(crate) erased: usize,
}

/// The views that a write keeps up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Kept {
    /// The writer has no view of the species.
    #[default]
    None,
    /// The writer has these.
    Only(Arc<[ViewId]>),
    /// The write changes neither the state nor a map.
    All,
}

/// Changes to one bird's rows in one view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RowChanges {
    /// Whether the rows of all other sources are removed, and with them the bird's gap.
    pub is_whole: bool,
    /// These replace the rows of their sources.
    pub sources: Sources,
}

/// A row of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRow {
    /// Its sort key in the view, which is compared by its bytes. It has 1 to 1,100 of them.
    pub position: Bytes,
    /// The row for Rust, which the store doesn't read.
    pub value: Bytes,
    /// The row for SQL: a JSON object with the [key](super::Column::key) of each column. No string in
    /// it has a NUL.
    pub columns: String,
}

impl Kept {
    /// Returns whether the write keeps this view up to date.
    pub fn contains(&self, view: ViewId) -> bool {
        match self {
            Self::None => false,
            Self::Only(views) => views.contains(&view),
            Self::All => true,
        }
    }
}

impl ViewChanges {
    /// The estimate of the erased rows in one view, for a map of unknown size.
    pub(crate) const ROWS_OF_UNKNOWN_MAP: usize = 15_000;

    /// Adds the changes of a later version of the same writer.
    pub(crate) fn absorb(&mut self, later: Self) {
        self.kept = later.kept;
        self.erased += later.erased;
        if self.rows.is_empty() {
            self.rows = later.rows;
            return;
        }
        for (view, later) in later.rows {
            match self.rows.get_mut(&view) {
                Some(earlier) if !later.is_whole => earlier.sources.extend(later.sources),
                _ => drop(self.rows.insert(view, later)),
            }
        }
    }

    /// An estimate of the work for the store, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let sources = self.rows.values().flat_map(|changes| changes.sources.values());
        sources.map(|rows| StoredRow::weigh(rows)).sum::<usize>() + self.erased * WEIGHT_OF_ERASED
    }
}

impl StoredRow {
    /// An estimate of the work of replacing one source's rows by these, in bytes.
    pub(crate) fn weigh(rows: &[Self]) -> usize {
        let bytes = rows.iter().map(|row| row.position.len() + row.value.len() + row.columns.len());
        bytes.sum::<usize>() + rows.len().max(1) * WEIGHT_OF_EACH
    }
}
