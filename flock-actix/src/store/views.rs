//! For the author of a store: the [`ViewStore`] trait, which keeps [views](crate::views).
//!
//! A view's rows are grouped by bird, and within a bird by their *source*: the key of an entry, or no bytes for the
//! state. A *gap* is a stored mark that a bird's rows may be wrong. A new view has no gaps. Instead, it is backfilled
//! by a *scan*: a cursor that passes the names of all birds once, in order. A store must keep this rule:
//!
//! > If the scan has passed a bird, and the bird has no gap, its rows are right.
//!
//! So every write of a bird either updates its rows in a view, or leaves a gap: see [`ViewChanges`]. That includes the
//! writes of builds that know nothing of views.

mod catalog;
mod changes;
mod fill;
mod index;
#[cfg(any(feature = "postgres", feature = "sqlite-system"))]
pub(super) mod sql;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::store::StoreFuture;
pub use crate::store::views::catalog::{
    Column, ColumnType, Declaration, LEASE, ListedView, Progress, ViewId,
};
pub use crate::store::views::changes::{Kept, RowChanges, Sources, StoredRow, ViewChanges};
pub use crate::store::views::fill::{
    Basis, BirdFill, EntriesFill, EntryFill, Filled, Gap, ScanStep,
};
pub use crate::store::views::index::Index;
pub(crate) use crate::store::views::index::is_same;

/// How long a query may take.
pub(crate) const QUERY_LIMIT: Duration = Duration::from_secs(30);

pub(crate) const AFTER_ALL_SOURCES: &[u8] = &[0xff, 0xff];

/// What [`Store::views`](super::Store::views) returns. Each operation is atomic, and those that write a bird's rows
/// or its gap are serialized with that bird's commits.
///
/// A view is *active* from [`declare`](Self::declare) until [`remove`](Self::remove) begins. Commits
/// and fills add nothing to a view that isn't.
pub trait ViewStore: Send + Sync {
    /// Adds the view unless the store has it. A commit that ends after this call knows the view. Its
    /// scan begins before the first name, but may be over at once if the species has no birds.
    ///
    /// Then makes `nest` the view's filler (the one nest that fills it) and notes the time, unless another nest has
    /// done so within the last [`LEASE`].
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()>;

    /// Returns the flock's views in the order in which they were added. Its cost must not grow with
    /// their rows or gaps.
    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>>;

    /// Makes this version the one that is shown under the view's name. A store with SQL creates its
    /// database views here.
    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()>;

    /// Returns whether SQL can use the index. The default returns true, which is right for a store
    /// without SQL.
    fn has_index<'a>(&'a self, _index: &'a Index) -> StoreFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Builds the index, unless it exists or another build is under way. However long that takes, commits
    /// must go on: a store that can't ensure this fails instead. The index must refuse no row.
    fn build_index<'a>(&'a self, _index: &'a Index) -> StoreFuture<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Returns whether SQL's planner has statistics for these columns. The default returns true, which is
    /// right for a store that needs none, or can have none.
    fn has_statistics<'a>(&'a self, _columns: &'a [Column]) -> StoreFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Creates the statistics that these columns lack. Commits must go on meanwhile.
    fn build_statistics<'a>(&'a self, _columns: &'a [Column]) -> StoreFuture<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Makes the view inactive, and removes some of its rows and gaps. When none is left, removes the
    /// view itself and returns true. With `only_if_begun`, an active view is left alone, and counts
    /// as removed: a nest has declared it again.
    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool>;

    /// Counts the birds that the view lacks. `None` if it isn't active.
    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>>;

    /// Reads rows, and in the same snapshot [`Progress::missing`]. `None` if the view isn't active.
    /// However long it takes, no operation of the [`Store`](super::Store) may wait for it.
    fn read<'a>(&'a self, flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>>;

    /// Returns the [`columns`](StoredRow::columns) of any one row of the view. A
    /// [check](crate::Builder::check) learns the types of the columns from it. The default returns `None`, as
    /// for a view without rows, which is right for a store without SQL.
    fn columns<'a>(&'a self, _flock: &'a str, _view: ViewId) -> StoreFuture<'a, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Returns up to `limit` gaps whose names come after `after`, in the order of the names' bytes.
    fn gaps<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        after: &'a str,
        limit: usize,
    ) -> StoreFuture<'a, Vec<Gap>>;

    /// Applies each fill whose [`Basis`] holds. If the scan takes its step, every other bird gets a gap,
    /// unless it has one. If there are several birds, the store may refuse one that is being written. No
    /// name occurs twice.
    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled>;

    /// Returns whether fills obey [`BirdFill::rows_in`] and [`EntriesFill::rows_in`]. If not, a table that
    /// gains a column is a new version, as any changed view is. The default is false. A table's id depends
    /// on the answer, so a wrapper must pass this on.
    fn backfills(&self) -> bool {
        false
    }

    /// Puts `claim` on the bird's gap, and returns whether there is one. A claim is a token by which a later fill
    /// proves that no write has left a new gap meanwhile. If the name has no row, removes the gap instead, and
    /// returns false.
    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool>;

    /// Fills a part of one bird's map. Returns false, and changes nothing, if the gap lacks the claim.
    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool>;
}

/// Selects rows of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Read {
    /// The view.
    pub view: ViewId,
    /// Only rows whose [position](StoredRow::position) is in this range, which may be empty.
    pub positions: Range<Bytes>,
    /// What to return of them.
    pub take: Take,
}

/// What a [`Read`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Take {
    /// Up to this many rows, the lowest position first.
    First(usize),
    /// Up to this many rows, the highest position first.
    Last(usize),
    /// Only their number.
    Count,
}

/// The result of a [`Read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The rows, unless they were counted.
    pub rows: Vec<FoundRow>,
    /// The result of [`Take::Count`], and otherwise 0.
    pub count: u64,
    /// See [`Progress::missing`]. A store may stop counting gaps at 10,000.
    pub missing: u64,
}

/// A row that a [`Read`] has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRow {
    /// The bird that it belongs to.
    pub name: BirdName,
    /// See [`StoredRow::position`].
    pub position: Bytes,
    /// See [`StoredRow::value`].
    pub value: Bytes,
}
