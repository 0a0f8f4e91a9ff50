//! Compares the rows that a view makes of all birds with those of a version in the store, for the check.
//!
//! The flock may keep running. So a bird's rows differ only if its stamp is still the same after both sides
//! have been read.

use std::collections::BTreeSet;

use bytes::Bytes;
use flock_proto::BirdName;
use serde::de::IgnoredAny;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::codec;
use crate::collections::{SortedMap, SortedSet};
use crate::delivery::field_rules::Decoder;
use crate::durable::format::record::Record;
use crate::durable::views::definition::OwnView;
use crate::durable::views::query::beginning_with;
use crate::durable::views::recompute::views_of;
use crate::durable::views::row::FIRST_BYTE;
use crate::store::views::{Column, Read, StoredRow, Take, ViewId};
use crate::store::{Bounds, Row, Store, StoreError};

const ROWS_AT_ONCE: usize = 1000;
const STAMPS_AT_ONCE: usize = 128;

pub(crate) struct Comparison<'a> {
    view: &'a OwnView,
    decoder: Decoder,
    pub(crate) with: ViewId,
    birds: SortedMap<BirdName, Balance>,
    /// The first bird for which the view fails, and why.
    failure: Option<(BirdName, String)>,
}

struct Balance {
    stamp: i64,
    /// The hashes of the rows that were made, less those of the stored rows.
    sum: u64,
}

pub(crate) enum Outcome {
    /// The rows are the same, except perhaps for this many birds, which have changed meanwhile.
    Same { busy: usize },
    /// The text says what differs.
    Differs(String),
    /// The text says why nothing could be compared.
    Unknown(&'static str),
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(view: &'a OwnView, decoder: Decoder, with: ViewId) -> Self {
        Self { view, decoder, with, birds: SortedMap::new(), failure: None }
    }

    /// Call this for each bird of the view's species, before its entries.
    pub(crate) fn add_bird(&mut self, row: &Row) {
        self.birds.insert(row.name.clone(), Balance { stamp: row.stamp, sum: 0 });
        // The check reports a damaged record by itself.
        let state = Record::decode(&row.record).ok().and_then(|it| it.state);
        if let Some(state) = state.filter(|_| self.view.map().is_none()) {
            self.add(&row.name, self.view.rows_of_state(self.decoder.clone(), &row.name, state));
        }
    }

    pub(crate) fn add_entry(&mut self, bird: &BirdName, key: &Bytes, value: &[u8]) {
        if let Some(rows) = self.view.rows_of_entry(&self.decoder, bird, key, value) {
            self.add(bird, rows);
        }
    }

    fn add(&mut self, bird: &BirdName, rows: Result<Vec<StoredRow>, String>) {
        match (rows, self.birds.get_mut(bird)) {
            (Ok(rows), Some(Balance { sum, .. })) => {
                *sum = rows
                    .iter()
                    .map(|it| hash(&it.position, &it.value))
                    .fold(*sum, u64::wrapping_add);
            }
            (Ok(_), None) => {}
            (Err(why), _) => _ = self.failure.get_or_insert_with(|| (bird.clone(), why)),
        }
    }

    pub(crate) async fn finish(
        mut self,
        store: &dyn Store,
        flock: &str,
    ) -> Result<Outcome, StoreError> {
        if let Some((bird, why)) = self.failure.take() {
            return Ok(Outcome::Differs(format!("it fails for {bird}: {why}")));
        }
        if let Some(difference) = self.other_columns(store, flock).await? {
            return Ok(Outcome::Differs(difference));
        }
        let Some(with_rows) = self.subtract_stored_rows(store, flock).await? else {
            return Ok(Outcome::Unknown("the stored version is incomplete"));
        };
        let unequal = self.birds.iter().filter(|(_, it)| it.sum != 0);
        let unequal: Vec<_> = unequal.map(|(name, _)| name.clone()).collect();
        for names in unequal.chunks(STAMPS_AT_ONCE) {
            let rows =
                store.preview(flock, names, Bounds::new(0, 0)).await?.into_iter().map(|it| it.row);
            let is_unchanged =
                |row: &Row| self.birds.get(&row.name).is_some_and(|it| it.stamp == row.stamp);
            if let Some(bird) = rows.filter(is_unchanged).map(|it| it.name).min() {
                return Ok(Outcome::Differs(format!(
                    "{bird} has other rows or keys in the stored version"
                )));
            }
        }
        Ok(match with_rows.iter().any(|name| unequal.binary_search(name).is_err()) {
            true => Outcome::Same { busy: unequal.len() },
            false => Outcome::Unknown(
                "no bird has rows that stood still; check again, or check a backup",
            ),
        })
    }

    /// Describes the difference, if the stored rows have other columns in SQL.
    async fn other_columns(
        &self,
        store: &dyn Store,
        flock: &str,
    ) -> Result<Option<String>, StoreError> {
        let Some(json) = views_of(store)?.columns(flock, self.with).await? else { return Ok(None) };
        let stored: SortedMap<String, IgnoredAny> = serde_json::from_str(&json).unwrap_or_default();
        let stored: BTreeSet<_> = stored.into_keys().collect();
        let own = self.view.kept.declaration.columns.iter().map(Column::key).collect();
        let different: Vec<_> = stored.symmetric_difference(&own).map(String::as_str).collect();
        Ok((!different.is_empty())
            .then(|| format!("these columns differ: {}", different.join(", "))))
    }

    /// Returns the known birds that have stored rows. `None` if the version lacks birds.
    async fn subtract_stored_rows(
        &mut self,
        store: &dyn Store,
        flock: &str,
    ) -> Result<Option<SortedSet<BirdName>>, StoreError> {
        let all = beginning_with(vec![FIRST_BYTE]);
        let positions = all.start.into()..all.end.into();
        let mut read = Read { view: self.with, positions, take: Take::First(ROWS_AT_ONCE) };
        let mut with_rows = SortedSet::new();
        loop {
            let found = views_of(store)?.read(flock, &read).await?;
            let Some(found) = found.filter(|it| it.missing == 0) else { return Ok(None) };
            let Some(last) = found.rows.last() else { return Ok(Some(with_rows)) };
            read.positions.start = [&last.position[..], &[0]].concat().into();
            for row in found.rows {
                if let Some(bird) = self.birds.get_mut(&row.name) {
                    bird.sum = bird.sum.wrapping_sub(hash(&row.position, &row.value));
                    with_rows.insert(row.name);
                }
            }
        }
    }
}

fn hash(position: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(position, codec::digest(value))
}
