//! The rows of all tables, as a transfer carries them.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::store::Row;
use crate::store::inbox::InboxRow;
use crate::store::sql::is_no_trash;
use crate::store::views::LEASE;

/// A nest counts as running if its row is younger than this. It renews the row every 2 s.
pub(super) const RUNNING_FOR: Duration = Duration::from_secs(10);

/// How many rows one read returns. It takes no further row once their values have [`PAGE_BYTES`].
pub(super) const PAGE: i64 = 200;
pub(super) const PAGE_BYTES: i64 = 4 << 20;

/// The age that an import gives a view. It is so old that the view counts as unused, and the first nest that declares
/// it may fill it at once.
pub(super) const AGE_OF_VIEWS: Duration = LEASE.saturating_mul(3);

/// A table that outlives the nests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// One row for each bird.
    Birds,
    /// The entries of the birds' maps, and the items of their logs.
    Entries,
    /// The receipts of keyed calls and of outbox messages.
    Receipts,
    /// The versions of views, unless their removal has begun.
    Views,
    /// Their rows.
    ViewRows,
    /// The birds that they lack.
    ViewGaps,
    /// The calls that wait in the inbox.
    Inbox,
}

impl Table {
    /// All tables. Views follow the birds, whose triggers would otherwise leave gaps in them.
    pub const ALL: [Self; 7] = [
        Self::Birds,
        Self::Entries,
        Self::Receipts,
        Self::Views,
        Self::ViewRows,
        Self::ViewGaps,
        Self::Inbox,
    ];

    pub(super) const fn is_of_views(self) -> bool {
        matches!(self, Self::Views | Self::ViewRows | Self::ViewGaps)
    }

    /// The query for each flock with its number of rows.
    pub(super) fn count_query(self, has_trash: bool) -> String {
        let rest = match self {
            Self::Birds | Self::Entries | Self::Receipts | Self::Inbox => "WHERE true",
            Self::Views => "WHERE is_active",
            Self::ViewRows | Self::ViewGaps => "JOIN flock_views ON id = view_id WHERE is_active",
        };
        let kept = self.without_trash(has_trash);
        format!("SELECT flock, count(*) FROM {} AS r {rest} AND {kept} GROUP BY flock", self.name())
    }

    /// The condition that the row `r` of this table belongs into an export.
    pub(super) fn without_trash(self, has_trash: bool) -> String {
        let flock_of_view = "(SELECT flock FROM flock_views WHERE id = r.view_id)";
        match self {
            Self::Entries if has_trash => is_no_trash("r.flock", "r.key"),
            Self::ViewRows if has_trash => is_no_trash(flock_of_view, "r.source"),
            _ => "true".into(),
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Birds => "flock_birds",
            Self::Entries => "flock_entries",
            Self::Receipts => "flock_receipts",
            Self::Views => "flock_views",
            Self::ViewRows => "flock_view_rows",
            Self::ViewGaps => "flock_view_gaps",
            Self::Inbox => "flock_inbox",
        }
    }
}

/// A row of one of the tables.
#[derive(Clone, Debug)]
pub enum Item {
    /// A bird's row.
    Bird(Row),
    /// An entry of a bird's map, or an item of its log.
    Entry(Piece),
    /// A receipt, and when it expires, in microseconds since 1970.
    Receipt(Piece, i64),
    /// A version of a view.
    View(ViewVersion),
    /// A row of a view.
    ViewRow(ViewRow),
    /// A bird that a view lacks.
    ViewGap(ViewGap),
    /// A call that waits in the inbox. An import gives it a new number.
    InboxRow(InboxRow),
}

/// What a store knows about a version of a view, apart from its nests and its database views.
#[derive(Clone, Debug)]
pub struct ViewVersion {
    /// Identifies the version among all flocks.
    pub id: i64,
    /// The view's name.
    pub name: String,
    /// The wire name of the species.
    pub species: String,
    /// The last name that the scan has passed. `None` once it is over.
    pub scanned_to: Option<String>,
    /// About how many birds come after that.
    pub unscanned: i64,
}

/// A row of a view.
#[derive(Clone, Debug)]
pub struct ViewRow {
    /// The id of the view's version.
    pub view: i64,
    /// The bird, the row's source as the key, and the row for Rust as the value.
    pub piece: Piece,
    /// Its number among the rows of the source.
    pub number: i32,
    /// Its position in the view.
    pub place: Bytes,
    /// The row for SQL, as JSON.
    pub columns: String,
}

/// A bird whose rows in a view may be wrong.
#[derive(Clone, Debug)]
pub struct ViewGap {
    /// The id of the view's version.
    pub view: i64,
    /// The bird's name.
    pub name: BirdName,
    /// Why the last fill has failed.
    pub error: Option<String>,
}

/// A value that a bird has under a key.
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
            Self::View(_) => Table::Views,
            Self::ViewRow(_) => Table::ViewRows,
            Self::ViewGap(_) => Table::ViewGaps,
            Self::InboxRow(_) => Table::Inbox,
        }
    }

    /// The name and the key by which the row is sorted in its table.
    pub(super) fn key(&self) -> (&str, &[u8]) {
        match self {
            Self::Bird(row) => (row.name.as_str(), &[]),
            Self::Entry(piece) | Self::Receipt(piece, _) => (piece.name.as_str(), &piece.key),
            Self::View(view) => (&view.name, &[]),
            Self::ViewRow(row) => (row.piece.name.as_str(), &row.piece.key),
            Self::ViewGap(gap) => (gap.name.as_str(), &[]),
            Self::InboxRow(row) => (&row.bird, &[]),
        }
    }

    /// The number after which a page of the inbox begins.
    pub(super) const fn inbox_key(after: Option<&Self>) -> i64 {
        if let Some(Self::InboxRow(row)) = after { row.id.number } else { i64::MIN }
    }

    /// The view, name, source and number after which a page of rows or gaps begins.
    pub(super) fn view_key(after: Option<&Self>) -> (i64, &str, &[u8], i32) {
        match after {
            Some(Self::ViewRow(row)) => {
                (row.view, row.piece.name.as_str(), &row.piece.key, row.number)
            }
            Some(Self::ViewGap(gap)) => (gap.view, gap.name.as_str(), &[], 0),
            _ => (i64::MIN, "", &[], 0),
        }
    }

    /// Returns the bird without which this row makes no sense. Receipts and gaps outlive theirs.
    pub const fn owner(&self) -> Option<&BirdName> {
        match self {
            Self::Entry(piece) | Self::ViewRow(ViewRow { piece, .. }) => Some(&piece.name),
            _ => None,
        }
    }
}

/// How many rows a flock has in each table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counts {
    /// Birds, including stopped ones and deletion markers.
    pub birds: u64,
    /// Entries of maps, and items of logs.
    pub entries: u64,
    /// Receipts, including expired ones that no nest has removed yet.
    pub receipts: u64,
    /// Versions of views.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub views: u64,
    /// Their rows.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub view_rows: u64,
    /// Their gaps.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub view_gaps: u64,
    /// Calls in the inbox.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub inbox_rows: u64,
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
    pub fn total(&self) -> u64 {
        Table::ALL.into_iter().map(|table| self.of(table)).fold(0, u64::saturating_add)
    }

    const fn count(&mut self, table: Table) -> &mut u64 {
        match table {
            Table::Birds => &mut self.birds,
            Table::Entries => &mut self.entries,
            Table::Receipts => &mut self.receipts,
            Table::Views => &mut self.views,
            Table::ViewRows => &mut self.view_rows,
            Table::ViewGaps => &mut self.view_gaps,
            Table::Inbox => &mut self.inbox_rows,
        }
    }
}

const fn is_zero(count: &u64) -> bool {
    *count == 0
}
