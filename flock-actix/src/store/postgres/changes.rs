//! The changes of a commit as columns, and the calls of the functions that apply them.

use std::ops::Range;

use bytes::Bytes;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::store::inbox::RowId;
use crate::store::postgres::expression::Expression;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::{Argument, Session, Values};
use crate::store::postgres::views::arguments::CommitArguments;
use crate::store::sql::TRASHED_AT_ONCE;
use crate::store::{LOG_KEYS, Status, Write};

/// Runs the statement that commits. `rows` are the first nine arguments of `flock_write`. `has_views` says whether
/// this nest can use the tables for views.
///
/// The accepted positions come as one row, so that they fit into the socket's buffer even if the nest freezes.
pub(super) async fn send(
    db: &Session,
    has_views: bool,
    writes: &[&Write],
    rows: &Values<'_>,
) -> Result<Vec<Row>, Failure> {
    let columns = Columns::of(writes, has_views);
    let mut accepted = Expression::new(rows);
    accepted.push("flock_write($1, ");
    columns.add_birds(&mut accepted);
    columns.add_changes(&mut accepted);
    columns.views.add_to(&mut accepted);
    accepted.push(")");
    columns.wrap_in_group_check(&mut accepted);
    columns.wrap_in_removals(&mut accepted);
    accepted.prepend("SELECT ");
    db.query_often(&accepted.sql, &accepted.arguments).await
}

/// The changes of a batch, with one array for each argument. Each change refers to its write by the write's position
/// in the batch, counted from 1.
#[derive(Default)]
struct Columns<'a> {
    entry_positions: Vec<i64>,
    entry_keys: Vec<&'a [u8]>,
    entry_values: Vec<Option<&'a [u8]>>,
    receipt_positions: Vec<i64>,
    receipt_keys: Vec<&'a [u8]>,
    receipt_values: Vec<&'a [u8]>,
    receipt_lives: Vec<f64>,
    cleared_ranges: Ranges<'a>,
    trashed_ranges: Ranges<'a>,
    /// The birds that `flock_add_trash` removes from the views.
    deleted: Birds<'a>,
    taken: InboxRows<'a>,
    required: InboxRows<'a>,
    /// For each write in a group, its position and the group.
    grouped: (Vec<i64>, Vec<i64>),
    /// Empty if the nest doesn't use the tables for views.
    views: CommitArguments<'a>,
}

#[derive(Default)]
struct InboxRows<'a> {
    /// The position of each row's write.
    positions: Vec<i64>,
    numbers: Vec<i64>,
    keys: Vec<&'a [u8]>,
}

/// For each change, the position of its write, counted from 1, and the bird's name.
type Birds<'a> = (Vec<i64>, Vec<&'a str>);

#[derive(Default)]
struct Ranges<'a> {
    birds: Birds<'a>,
    starts: Vec<&'a [u8]>,
    ends: Vec<&'a [u8]>,
}

impl<'a> Columns<'a> {
    fn of(writes: &[&'a Write], has_views: bool) -> Self {
        let mut all = Self::default();
        for (position, Write { row, changes, group, .. }) in (1..).zip(writes.iter().copied()) {
            let bird = (position, row.name.as_str());
            let is_deleted = row.status == Status::Deleted;
            all.grouped.extend(group.map(|group| (position, group.cast_signed())));
            all.cleared_ranges.add_all(bird, &changes.cleared_ranges);
            if changes.clears_entries {
                all.cleared_ranges.add(bird, &[], LOG_KEYS);
            }
            all.trashed_ranges.add_all(bird, &changes.trashed_ranges);
            all.deleted.extend((is_deleted && has_views).then_some(bird));
            for (key, value) in &changes.entries {
                all.entry_positions.push(position);
                all.entry_keys.push(key);
                all.entry_values.push(value.as_deref());
            }
            for (key, receipt) in &changes.receipts {
                all.receipt_positions.push(position);
                all.receipt_keys.push(key);
                all.receipt_values.push(&receipt.value);
                all.receipt_lives.push(receipt.life.as_secs_f64());
            }
            all.taken.add_all(position, &changes.taken_rows);
            all.required.add_all(position, &changes.required_rows);
        }
        if has_views {
            all.views = CommitArguments::of(writes.iter().copied());
        }
        all
    }

    /// Adds the arguments for the birds' rows. If the inbox lacks a required row, `flock_inbox_claim` replaces the
    /// stamp that its write has seen (`$4`) by the write's own (`$5`). The write is then accepted only as a repeat.
    fn add_birds<'v>(&'v self, call: &mut Expression<'v>) {
        if self.required.positions.is_empty() {
            call.push("$2, $3, $4");
        } else {
            call.push("$2, $3, flock_inbox_claim($4, $5");
            call.add(self.required.values());
            call.push(")");
        }
        call.push(", $5, $6, $7, $8, $9");
    }

    /// Adds the arguments of `flock_write` for ranges, entries and receipts.
    fn add_changes<'v>(&'v self, call: &mut Expression<'v>) {
        let entries: [Argument<'v>; _] = [
            (&self.entry_positions, Type::INT8_ARRAY),
            (&self.entry_keys, Type::BYTEA_ARRAY),
            (&self.entry_values, Type::BYTEA_ARRAY),
        ];
        let receipts: [Argument<'v>; _] = [
            (&self.receipt_positions, Type::INT8_ARRAY),
            (&self.receipt_keys, Type::BYTEA_ARRAY),
            (&self.receipt_values, Type::BYTEA_ARRAY),
            (&self.receipt_lives, Type::FLOAT8_ARRAY),
        ];
        call.add_arrays(self.cleared_ranges.values(), self.cleared_ranges.starts.len());
        call.add_arrays(entries, self.entry_keys.len());
        call.add_arrays(receipts, self.receipt_keys.len());
    }

    /// Wraps the expression for the accepted positions in the call that fails if a group is only partly accepted.
    fn wrap_in_group_check<'v>(&'v self, accepted: &mut Expression<'v>) {
        let (positions, groups) = &self.grouped;
        if !positions.is_empty() {
            let own: [Argument<'v>; _] =
                [(positions, Type::INT8_ARRAY), (groups, Type::INT8_ARRAY)];
            accepted.push(", cardinality($2)");
            accepted.wrap("flock_check_groups(", own);
        }
    }

    /// Wraps it in the calls that remove trash and rows of the inbox.
    fn wrap_in_removals<'v>(&'v self, accepted: &mut Expression<'v>) {
        if !self.trashed_ranges.starts.is_empty() || !self.deleted.0.is_empty() {
            let last: [Argument<'v>; _] = [
                (&self.deleted.0, Type::INT8_ARRAY),
                (&self.deleted.1, Type::TEXT_ARRAY),
                (&TRASHED_AT_ONCE, Type::INT8),
            ];
            accepted.add(self.trashed_ranges.values());
            accepted.wrap("flock_add_trash($1, ", last);
        }
        if !self.taken.positions.is_empty() {
            accepted.wrap("flock_inbox_take($1, ", self.taken.values());
        }
    }
}

impl<'a> InboxRows<'a> {
    fn add_all(&mut self, position: i64, rows: &'a [RowId]) {
        for row in rows {
            self.positions.push(position);
            self.numbers.push(row.number);
            self.keys.push(&row.key);
        }
    }

    fn values(&self) -> [Argument<'_>; 3] {
        [
            (&self.positions, Type::INT8_ARRAY),
            (&self.numbers, Type::INT8_ARRAY),
            (&self.keys, Type::BYTEA_ARRAY),
        ]
    }
}

impl<'a> Ranges<'a> {
    fn add(&mut self, bird: (i64, &'a str), start: &'a [u8], end: &'a [u8]) {
        self.birds.extend([bird]);
        self.starts.push(start);
        self.ends.push(end);
    }

    fn add_all(&mut self, bird: (i64, &'a str), ranges: &'a [Range<Bytes>]) {
        ranges.iter().for_each(|range| self.add(bird, &range.start, &range.end));
    }

    fn values(&self) -> [Argument<'_>; 4] {
        [
            (&self.birds.0, Type::INT8_ARRAY),
            (&self.birds.1, Type::TEXT_ARRAY),
            (&self.starts, Type::BYTEA_ARRAY),
            (&self.ends, Type::BYTEA_ARRAY),
        ]
    }
}
