//! The rows of all tables, as a transfer carries them.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::store::Row;

/// A nest counts as running if its row is younger than this. It renews the row every 2 s.
pub(super) const RUNNING_FOR: Duration = Duration::from_secs(10);

/// How many rows one read returns. It takes no further row once their values have [`PAGE_BYTES`].
pub(super) const PAGE: i64 = 200;
pub(super) const PAGE_BYTES: i64 = 4 << 20;

/// A table that outlives the nests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// One row for each bird.
    Birds,
    /// The entries of the birds' maps.
    Entries,
    /// The receipts of keyed calls and of outbox messages.
    Receipts,
}

impl Table {
    /// All tables.
    pub const ALL: [Self; 3] = [Self::Birds, Self::Entries, Self::Receipts];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Birds => "flock_birds",
            Self::Entries => "flock_entries",
            Self::Receipts => "flock_receipts",
        }
    }
}

/// A row of one of the tables.
#[derive(Clone, Debug)]
pub enum Item {
    /// A bird's row.
    Bird(Row),
    /// An entry of a bird's map.
    Entry(Piece),
    /// A receipt, and when it expires, in microseconds since 1970.
    Receipt(Piece, i64),
}

/// An entry or a receipt.
#[derive(Clone, Debug)]
pub struct Piece {
    /// The bird that it belongs to.
    pub name: BirdName,
    /// Its key among the bird's.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
}

impl Item {
    /// Returns the table of this row.
    pub const fn table(&self) -> Table {
        match self {
            Self::Bird(_) => Table::Birds,
            Self::Entry(_) => Table::Entries,
            Self::Receipt(..) => Table::Receipts,
        }
    }

    /// The row's place in its table.
    pub(super) fn key(&self) -> (&str, &[u8]) {
        match self {
            Self::Bird(row) => (row.name.as_str(), &[]),
            Self::Entry(it) | Self::Receipt(it, _) => (it.name.as_str(), &it.key),
        }
    }
}

/// How many rows a flock has in each table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counts {
    /// Birds, including stopped ones and deletion markers.
    pub birds: u64,
    /// Entries of maps.
    pub entries: u64,
    /// Receipts, including expired ones that no nest has removed yet.
    pub receipts: u64,
}

impl Counts {
    /// Returns the number of rows in this table.
    pub const fn of(mut self, table: Table) -> u64 {
        *self.count(table)
    }

    /// Counts more rows.
    pub const fn add(&mut self, table: Table, rows: u64) {
        *self.count(table) += rows;
    }

    /// Returns the number of rows in all tables.
    pub const fn total(&self) -> u64 {
        self.birds.saturating_add(self.entries).saturating_add(self.receipts)
    }

    const fn count(&mut self, table: Table) -> &mut u64 {
        match table {
            Table::Birds => &mut self.birds,
            Table::Entries => &mut self.entries,
            Table::Receipts => &mut self.receipts,
        }
    }
}
