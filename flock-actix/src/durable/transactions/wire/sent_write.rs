//! A bird's write, as it travels to the coordinator.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::{Deserialize, Serialize};

use crate::base::collections::btree_map;
use crate::store::views::{Kept, RowChanges, StoredRow, ViewChanges, ViewId};
use crate::store::{Changes, Receipt, Row, Status, Write};

/// A [`Write`] without its bird's name.
#[derive(Serialize, Deserialize)]
pub(in crate::durable::transactions) struct SentWrite {
    seen: Option<i64>,
    species: String,
    stamp: i64,
    #[serde(with = "SentStatus")]
    status: Status,
    wake_at: Option<i64>,
    record: Bytes,
    clears_entries: bool,
    cleared_ranges: Vec<Range<Bytes>>,
    trashed_ranges: Vec<Range<Bytes>>,
    entries: BTreeMap<Bytes, Option<Bytes>>,
    receipts: Vec<(Bytes, Bytes, Duration)>,
    /// `None` stands for all views.
    kept_views: Option<Vec<i64>>,
    views: Vec<SentView>,
    erased_rows: usize,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Status")]
enum SentStatus {
    Live,
    Stopped,
    Deleted,
}

#[derive(Serialize, Deserialize)]
struct SentView {
    id: i64,
    is_whole: bool,
    sources: Vec<(Bytes, Vec<SentRow>)>,
}

#[derive(Serialize, Deserialize)]
struct SentRow(Bytes, Bytes, String);

impl SentWrite {
    pub(in crate::durable::transactions) fn new(
        Write { seen, row, changes, group: _ }: Write,
    ) -> Self {
        // Each field is named, so that a new one can't be forgotten. Rows of the inbox have turns of their own.
        let Changes {
            clears_entries,
            cleared_ranges,
            trashed_ranges,
            entries,
            receipts,
            views: ViewChanges { kept, rows, erased },
            taken_rows: _,
            required_rows: _,
        } = changes;
        Self {
            seen,
            species: row.species,
            stamp: row.stamp,
            status: row.status,
            wake_at: row.wake_at,
            record: row.record,
            clears_entries,
            cleared_ranges,
            trashed_ranges,
            entries,
            receipts: receipts
                .into_iter()
                .map(|(key, receipt)| (key, receipt.value, receipt.life))
                .collect(),
            kept_views: match kept {
                Kept::None => Some(Vec::new()),
                Kept::Only(views) => Some(views.iter().map(|view| view.0).collect()),
                Kept::All => None,
            },
            views: rows.into_iter().map(SentView::new).collect(),
            erased_rows: erased,
        }
    }

    /// The bytes of its record, entries, receipts and view rows.
    pub(in crate::durable::transactions) fn size(&self) -> usize {
        let entries = self
            .entries
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        let receipts = self.receipts.iter().map(|(key, value, _)| key.len() + value.len());
        let sources = self.views.iter().flat_map(|view| &view.sources).map(|(source, rows)| {
            source.len()
                + rows.iter().map(|row| row.0.len() + row.1.len() + row.2.len()).sum::<usize>()
        });
        self.record.len() + entries.chain(receipts).chain(sources).sum::<usize>()
    }

    pub(in crate::durable::transactions) fn of_bird(self, name: BirdName) -> Write {
        let kept = match self.kept_views {
            None => Kept::All,
            Some(views) if views.is_empty() => Kept::None,
            Some(views) => Kept::Only(views.into_iter().map(ViewId).collect()),
        };
        let rows = btree_map(self.views.into_iter().map(SentView::into_changes));
        let receipts = self.receipts.into_iter();
        let changes = Changes {
            clears_entries: self.clears_entries,
            cleared_ranges: self.cleared_ranges,
            trashed_ranges: self.trashed_ranges,
            entries: self.entries,
            receipts: btree_map(receipts.map(|(key, value, life)| (key, Receipt { value, life }))),
            views: ViewChanges { kept, rows, erased: self.erased_rows },
            ..Changes::default()
        };
        let row = Row::new(name, self.species, self.stamp, self.status, self.wake_at, self.record);
        Write { changes, ..Write::new(self.seen, row) }
    }
}

impl SentView {
    fn new((ViewId(id), RowChanges { is_whole, sources }): (ViewId, RowChanges)) -> Self {
        let row = |StoredRow { position, value, columns }| SentRow(position, value, columns);
        let sources =
            sources.into_iter().map(|(source, rows)| (source, rows.into_iter().map(row).collect()));
        Self { id, is_whole, sources: sources.collect() }
    }

    fn into_changes(self) -> (ViewId, RowChanges) {
        let row = |SentRow(position, value, columns)| StoredRow { position, value, columns };
        let sources = self.sources.into_iter();
        let sources =
            btree_map(sources.map(|(source, rows)| (source, rows.into_iter().map(row).collect())));
        (ViewId(self.id), RowChanges { is_whole: self.is_whole, sources })
    }
}
