//! What a nest writes when it fills a view from stored birds.

use bytes::Bytes;
use flock_proto::BirdName;

use crate::store::views::{Sources, StoredRow, ViewId};

/// A bird whose rows in a view may be wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The bird's name.
    pub name: BirdName,
    /// Whether the last fill had an error in place of rows.
    pub has_error: bool,
}

/// All rows of one bird in one view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BirdFill {
    /// The bird's name.
    pub name: BirdName,
    /// When the fill applies.
    pub basis: Basis,
    /// Rows replace all of the bird's, and its gap is removed. An error leaves the rows alone, and the
    /// bird gets a gap with that text, which has no NUL.
    pub rows: Result<Sources, String>,
    /// Another view that gets the rows instead, if it is active, and loses the bird's gap as well. All birds
    /// of a fill have the same. Only for a store that [backfills](super::ViewStore::backfills).
    pub rows_in: Option<ViewId>,
}

/// What shows that a [`BirdFill`] isn't out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The bird's row has this stamp.
    Stamp(i64),
    /// The bird's gap has this [claim](super::ViewStore::claim). Unlike a stamp, that survives the commits of a busy
    /// bird, as long as they keep the view up to date.
    Claim(i64),
    /// The bird wasn't read, so the fill never applies.
    None,
}

/// Moves the scan of a view, if `filler` is its filler and the scan is at `from`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanStep {
    /// The nest that takes the step.
    pub filler: i64,
    /// The old [`scanned_to`](super::ListedView::scanned_to).
    pub from: String,
    /// The new one.
    pub to: Option<String>,
    /// About how many birds come after it.
    pub left: u64,
}

/// What a [fill](super::ViewStore::fill) has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filled {
    /// For each bird, whether its [`Basis`] has held.
    pub accepted: Vec<bool>,
    /// Whether the scan has taken its [step](ScanStep). This only saves work, so it may be wrong if
    /// the scan is moved at the same moment.
    pub has_stepped: bool,
}

/// The rows of a range of one bird's entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntriesFill {
    /// The bird's name.
    pub name: BirdName,
    /// The claim that the bird's gap must have.
    pub claim: i64,
    /// The gap's claim afterwards. `None` removes the gap.
    pub next_claim: Option<i64>,
    /// The range begins after this key. The rows of each source in it are removed if the bird has no
    /// such entry.
    pub after: Bytes,
    /// The last key of the range.
    pub last: Bytes,
    /// Entries in the range.
    pub entries: Vec<EntryFill>,
    /// Another view that gets the rows of `entries` instead, if it is active.
    pub rows_in: Option<ViewId>,
}

/// Replaces the rows of one entry, if that still has this value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryFill {
    /// The entry's key, which is the source of the rows.
    pub key: Bytes,
    /// The value from which the rows were made.
    pub value: Bytes,
    /// The new rows.
    pub rows: Vec<StoredRow>,
}

impl Filled {
    /// The result for a view that isn't active.
    pub(crate) fn refusing(birds: &[BirdFill]) -> Self {
        Self { accepted: vec![false; birds.len()], has_stepped: false }
    }
}
