//! Preserves the fields that a rolled-back build has added to a table's rows, for as long as the bird stores them.
//!
//! After a rollback, a backfill rewrites the rows that the newer build has written. If it dropped these fields, that
//! build would read their defaults when it is deployed again.
//!
//! Only the encoded row that Rust reads keeps them, not the JSON that SQL reads. A field that this build skips, or has
//! in `DROPPED_FIELDS`, isn't kept.

use std::sync::Arc;

use bytes::Bytes;

use crate::base::codec;
use crate::base::runtime::panics::caught;
use crate::durable::format::record::Record;
use crate::durable::views::recompute::Recompute;
use crate::store::views::{Read, Sources, StoredRow, Take};
use crate::store::{Preview, StoreError};

/// New rows, and the state or entry from which they were made.
pub(super) struct ComputedRows<'a> {
    pub(super) value: Bytes,
    pub(super) rows: &'a mut [StoredRow],
}

impl<'a> ComputedRows<'a> {
    pub(super) fn of_bird(bird: &Preview, rows: &'a mut Result<Sources, String>) -> Vec<Self> {
        let value_of = |source: &Bytes| {
            if source.is_empty() {
                Some(Record::decode(&bird.row.record).ok()?.state?.value)
            } else {
                Some(bird.entries.as_ref()?.iter().find(|(key, _)| key == source)?.1.clone())
            }
        };
        let sources = rows.iter_mut().flatten();
        sources.filter_map(|(source, rows)| Some(Self { value: value_of(source)?, rows })).collect()
    }
}

/// Copies the fields that this build doesn't know from the stored rows into the new ones. Only a table's backfill needs this.
///
/// Call it after reading the bird's stamp or claiming its gap. The store then refuses the write if the stored rows
/// change meanwhile.
pub(super) async fn keep_fields(
    source: &Arc<Recompute>,
    made: Vec<ComputedRows<'_>>,
) -> Result<(), StoreError> {
    let Some(table) = source.rows_in().filter(|_| source.view.is_table) else { return Ok(()) };
    let values: Vec<_> = made.iter().map(|made| made.value.clone()).collect();
    let unknown = source.on_job_thread(move |source| {
        let decoder = source.decoder();
        let find = source.view.decoders.unknown_fields;
        Vec::from_iter(
            values.iter().map(|value| caught(|| find(&decoder, value)).unwrap_or_default()),
        )
    });
    for (names, ComputedRows { rows, .. }) in unknown.await?.into_iter().zip(made) {
        let Some(row) = rows.first_mut().filter(|_| !names.is_empty()) else { continue };
        let positions = row.position.clone()..[&row.position[..], &[0]].concat().into();
        let read = Read { view: table, positions, take: Take::First(1) };
        let found = source.views()?.read(&source.storage.flock, &read).await?;
        if let Some(stored) =
            found.filter(|found| found.missing == 0).and_then(|mut found| found.rows.pop())
            && let Some(value) = codec::with_fields_of(&row.value, &stored.value, &names)
        {
            row.value = value;
        }
    }
    Ok(())
}
