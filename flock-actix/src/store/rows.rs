//! What a store holds, and what its queries take and return.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::store::changes::Changes;

/// The number of slots (shards of the birds' names). The nests divide the slots among themselves, and each looks for
/// the due reminders in its own.
pub const SLOTS: u16 = 256;

/// The row of one bird.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The bird's name, which is the row's key within a flock.
    pub name: BirdName,
    /// The wire name of the bird's species.
    pub species: String,
    /// A random number that identifies the row's version. It changes with each commit, unless that
    /// only removes delivered messages from the outbox.
    pub stamp: i64,
    /// Whether the bird exists.
    pub status: Status,
    /// When the bird's next reminder is due or its outbox needs attention, in microseconds since 1970.
    pub wake_at: Option<i64>,
    /// The bird's arguments, reminders, outbox and state, which the store doesn't read.
    pub record: Bytes,
}

impl Row {
    /// Makes a row from its fields.
    pub fn new(
        name: BirdName,
        species: String,
        stamp: i64,
        status: Status,
        wake_at: Option<i64>,
        record: impl Into<Bytes>,
    ) -> Self {
        Self { name, species, stamp, status, wake_at, record: record.into() }
    }

    /// Returns the row's slot, which is less than [`SLOTS`] and depends only on the name.
    pub fn slot(&self) -> u16 {
        Self::slot_of(&self.name)
    }

    /// Whether the row is a deletion marker that may expire.
    #[cfg(feature = "sqlite-system")]
    pub(super) fn is_expirable_marker(&self) -> bool {
        self.status == Status::Deleted && self.wake_at.is_none()
    }

    pub(crate) fn slot_of(name: &BirdName) -> u16 {
        (name.hash64() >> 56) as u16
    }
}

/// Whether a stored bird exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// The bird exists, awake or asleep.
    Live,
    /// The bird was stopped, and its name is free. The next bird of this name and species takes
    /// over its state.
    Stopped,
    /// The bird's state was erased. The row is a marker, which [`Store::expire`](super::Store::expire)
    /// removes unless it has a `wake_at`.
    Deleted,
}

/// A conditional write of one row (compare-and-set).
///
/// The store accepts it in these cases, and refuses it in all others:
///
/// - The name has a row whose stamp is `seen`.
/// - The name has a row whose stamp is already `row.stamp`. So a write can be repeated.
/// - The name has no row, and `seen` is `None`.
///
/// If the inbox lacks one of the [`required_rows`](Changes::required_rows), only the second case is left.
/// A write in a [`group`](Self::group) is also refused if another one of that group is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Write {
    /// The stamp of the row that the writer has read or written last. `None` if there was no row.
    pub seen: Option<i64>,
    /// The new row.
    pub row: Row,
    /// What else is written if the write is accepted.
    pub changes: Changes,
    /// The writes of one [`commit`](super::Store::commit) that have the same group are all accepted or
    /// all refused, in one atomic step. They are adjacent, and have no [`required_rows`](Changes::required_rows).
    /// `None` unless the store has [`TRANSACTIONS`](super::Capabilities::TRANSACTIONS).
    pub group: Option<u64>,
}

impl Write {
    /// A write of a greater [weight](Self::weight) can take seconds, so no other write should wait for it.
    pub(crate) const HUGE: usize = 2 << 20;

    /// Makes a write of a row alone.
    pub fn new(seen: Option<i64>, row: Row) -> Self {
        Self { seen, row, changes: Changes::default(), group: None }
    }

    /// The stamp that the store must find, unless it finds the write's own.
    #[cfg(any(feature = "testing", feature = "sqlite-system"))]
    pub(super) const fn condition(&self, has_required_rows: bool) -> Option<i64> {
        if has_required_rows { self.seen } else { Some(self.row.stamp) }
    }

    /// Whether the write's own condition holds, if the name's row has this stamp.
    #[cfg(any(feature = "testing", feature = "sqlite-system"))]
    pub(super) fn fits(&self, stamp: Option<i64>, has_required_rows: bool) -> bool {
        stamp == self.condition(has_required_rows) || stamp == Some(self.row.stamp)
    }

    #[cfg(any(feature = "testing", feature = "sqlite-system", feature = "postgres"))]
    pub(super) fn is_in_any(&self, groups: &[u64]) -> bool {
        self.group.is_some_and(|group| groups.contains(&group))
    }

    /// An estimate of the work for the store, in bytes.
    pub(crate) fn weight(&self) -> usize {
        self.row.record.len() + self.changes.weight()
    }
}

/// Selects the rows that [`Store::due`](super::Store::due) returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DueQuery {
    /// Only rows of this species.
    pub species: String,
    /// Only rows whose [slot](Row::slot) is in this range.
    pub slots: Range<u16>,
    /// Only rows whose `wake_at` is set, and isn't greater than this.
    pub until: i64,
    /// Only rows that come after this one, which is the last of the previous page.
    pub after: Option<WakeUp>,
    /// The maximum number of rows.
    pub limit: usize,
}

impl DueQuery {
    /// Makes a query from its fields.
    pub const fn new(
        species: String,
        slots: Range<u16>,
        until: i64,
        after: Option<WakeUp>,
        limit: usize,
    ) -> Self {
        Self { species, slots, until, after, limit }
    }

    pub(super) fn first_only(&self) -> Self {
        Self { limit: 1, ..self.clone() }
    }
}

/// A bird that must wake. Ordered by time, and then by the name's bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WakeUp {
    /// The row's `wake_at`.
    pub at: i64,
    /// The bird's name.
    pub name: BirdName,
}

/// A bird in a list of stored birds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBird {
    /// The bird's name.
    pub name: BirdName,
    /// Whether the bird exists or was stopped.
    pub status: Status,
}

/// The row of one nest. Nests use these rows to find each other, and to check that they share a
/// store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NestRow {
    /// A random number that the nest chose at its start, which is the row's key within a flock.
    pub id: u64,
    /// The nest's name.
    pub name: String,
    /// The address that other nests dial, as `host:port`. `None` if the nest opens no socket.
    pub address: Option<String>,
}

/// A nest in a list of nests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedNest {
    /// The nest's row.
    pub row: NestRow,
    /// The time since the row was last announced, by the store's clock.
    pub age: Duration,
}
