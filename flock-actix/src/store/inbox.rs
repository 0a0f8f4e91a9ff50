//! For the author of a store: the [`InboxStore`] trait, which keeps the [inbox](crate::inbox) table.
//!
//! Users insert rows, each of which is a call to a bird. Flock delivers only a bird's oldest row, its *head*. The bird
//! removes that row in its own commit: see [`Changes::taken_rows`](super::Changes::taken_rows).

pub(super) mod encoding;
#[cfg(any(feature = "postgres", feature = "sqlite-system"))]
pub(super) mod sql;

use crate::store::StoreFuture;

/// What [`Store::inbox`](super::Store::inbox) returns. Until [`open`](Self::open) was called, the other
/// methods find no rows.
pub trait InboxStore: Send + Sync {
    /// Creates the flock's inbox unless it exists. Several nests may call this at the same time.
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()>;

    /// Picks up to `limit` birds, and returns the head of each, whether or not that has a [`Setback`]. The cost must
    /// not grow with the number of rows.
    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>>;

    /// Replaces the setback of each of these rows that still exists.
    fn set_back<'a>(&'a self, flock: &'a str, rows: &'a [(RowId, Setback)]) -> StoreFuture<'a, ()>;

    /// Returns any `limit` rows that [fail](Setback::error).
    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>>;

    /// Counts the rows of each method, and returns the `limit` methods with the most. However long it
    /// takes, no operation of the [`Store`](super::Store) may wait for it.
    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>>;

    /// Applies the order to up to `limit` rows, and returns their number.
    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize>;
}

/// Identifies a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId {
    /// Grows in the order of insertion, which may differ from that of the commits.
    pub number: i64,
    /// Random, because a restored database hands out its numbers again.
    pub key: [u8; 16],
}

/// A call that waits. Its texts are as the user has inserted them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxRow {
    /// Identifies the row.
    pub id: RowId,
    /// The name of the bird.
    pub bird: String,
    /// The name of the method.
    pub method: String,
    /// The arguments, which should be JSON.
    pub args: String,
    /// In microseconds since 1970.
    pub inserted_at: i64,
    /// Set once an attempt has failed.
    pub setback: Option<Setback>,
}

/// The retry state of a row: why its delivery was postponed, and when it is tried again. The times are in
/// microseconds since 1970, by the clock of a nest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setback {
    /// The last error, without a NUL. The row *fails* unless this is empty.
    pub error: String,
    /// How many attempts have failed.
    pub failures: u32,
    /// When the last has failed.
    pub failed_at: i64,
    /// When the row is tried again. `None` if it waits for an operator.
    pub retry_at: Option<i64>,
}

/// Which birds [`InboxStore::heads`] picks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pick {
    /// The first birds after this name that have a row without a setback. The heads come in the order of
    /// the names' bytes.
    After(String),
    /// The birds of the rows with the highest numbers. A bird may occur several times.
    Newest,
    /// The birds of the heads with the lowest `retry_at`, unless that is after this time.
    Due(i64),
}

/// The rows of one method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The name of the method.
    pub method: String,
    /// How many rows wait.
    pub rows: u64,
    /// How many of them fail.
    pub failing: u64,
    /// When the oldest was inserted, in microseconds since 1970.
    pub oldest: i64,
}

/// What an operator does to rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Removes the setbacks of these rows.
    Retry(Failing),
    /// Removes these rows.
    Drop(Failing),
    /// Removes all rows of the bird with this name.
    Erase(String),
}

/// Selects rows that fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failing {
    /// Only those of this bird.
    pub bird: Option<String>,
    /// Only those with this method, or with this number in decimal digits.
    pub work: Option<String>,
    /// Only those whose last failure isn't after this time.
    pub until: i64,
}

impl InboxRow {
    pub(crate) fn failure(&self) -> Option<&Setback> {
        self.setback.as_ref().filter(|setback| !setback.error.is_empty())
    }
}
