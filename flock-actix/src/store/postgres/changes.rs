//! The arguments of the function `flock_change`: the changes of a commit, as columns.

use tokio_postgres::types::{ToSql, Type};

use crate::store::{Status, Write};

#[derive(Default)]
pub(super) struct Columns<'a> {
    kept: Birds<'a>,
    cleared: Birds<'a>,
    entries: Birds<'a>,
    entry_keys: Vec<&'a [u8]>,
    entry_values: Vec<Option<&'a [u8]>>,
    receipts: Birds<'a>,
    receipt_keys: Vec<&'a [u8]>,
    receipt_values: Vec<&'a [u8]>,
    receipt_lives: Vec<f64>,
    ranges: Birds<'a>,
    range_starts: Vec<&'a [u8]>,
    range_ends: Vec<&'a [u8]>,
}

/// For each change, the position of its write, counted from 1, and the bird's name.
type Birds<'a> = (Vec<i64>, Vec<&'a str>);

impl<'a> Columns<'a> {
    /// Returns `None` if `flock_commit` alone does all that these writes need.
    pub(super) fn of(writes: impl Iterator<Item = &'a Write>) -> Option<Self> {
        let mut all = Self::default();
        for (place, write) in (1..).zip(writes) {
            let (bird, changes) = ((place, write.row.name.as_str()), &write.changes);
            let is_kept = write.row.status == Status::Deleted && !write.row.is_spent_marker();
            all.kept.extend(is_kept.then_some(bird));
            all.cleared.extend(changes.clears_entries.then_some(bird));
            for range in &changes.cleared_ranges {
                all.ranges.extend([bird]);
                all.range_starts.push(&range.start);
                all.range_ends.push(&range.end);
            }
            for (key, value) in &changes.entries {
                all.entries.extend([bird]);
                all.entry_keys.push(key);
                all.entry_values.push(value.as_deref());
            }
            for (key, receipt) in &changes.receipts {
                all.receipts.extend([bird]);
                all.receipt_keys.push(key);
                all.receipt_values.push(&receipt.value);
                all.receipt_lives.push(receipt.life.as_secs_f64());
            }
        }
        let kinds = [&all.kept, &all.cleared, &all.entries, &all.receipts, &all.ranges];
        kinds.iter().any(|(places, _)| !places.is_empty()).then_some(all)
    }

    /// The arguments of `flock_clear`, if there are ranges to clear.
    pub(super) fn ranges(&self) -> Option<[(&(dyn ToSql + Sync), Type); 4]> {
        if self.range_starts.is_empty() {
            return None;
        }
        Some([
            (&self.ranges.0, Type::INT8_ARRAY),
            (&self.ranges.1, Type::TEXT_ARRAY),
            (&self.range_starts, Type::BYTEA_ARRAY),
            (&self.range_ends, Type::BYTEA_ARRAY),
        ])
    }

    pub(super) fn values(&self) -> [(&(dyn ToSql + Sync), Type); 13] {
        [
            (&self.kept.0, Type::INT8_ARRAY),
            (&self.kept.1, Type::TEXT_ARRAY),
            (&self.cleared.0, Type::INT8_ARRAY),
            (&self.cleared.1, Type::TEXT_ARRAY),
            (&self.entries.0, Type::INT8_ARRAY),
            (&self.entries.1, Type::TEXT_ARRAY),
            (&self.entry_keys, Type::BYTEA_ARRAY),
            (&self.entry_values, Type::BYTEA_ARRAY),
            (&self.receipts.0, Type::INT8_ARRAY),
            (&self.receipts.1, Type::TEXT_ARRAY),
            (&self.receipt_keys, Type::BYTEA_ARRAY),
            (&self.receipt_values, Type::BYTEA_ARRAY),
            (&self.receipt_lives, Type::FLOAT8_ARRAY),
        ]
    }
}
