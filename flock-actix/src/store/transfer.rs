//! Reads or fills a whole store in one transaction, for `flockctl`. Not part of the public API.
//!
//! This bypasses the [`Store`](super::Store) trait, because the trait can't list flocks or receipts,
//! and runs each operation in a separate transaction.

use std::collections::BTreeMap;

pub use crate::store::items::{Counts, Item, Piece, Table};
use crate::store::source::{Database, StoreSource};
use crate::store::{StoreError, postgres, sqlite};

/// One transaction. Dropping it rolls it back. Its methods may block the thread.
#[derive(Debug)]
pub struct Session(Connection);

#[derive(Debug)]
enum Connection {
    Sqlite(Box<sqlite::transfer::Transaction>),
    Postgres(Box<postgres::transfer::Transaction>),
}

impl Session {
    /// Takes a snapshot, and changes nothing.
    pub async fn for_reading(store: &StoreSource) -> Result<Self, StoreError> {
        Self::begin(store, false).await
    }

    /// Creates the tables unless they exist, and then begins the transaction.
    pub async fn for_writing(store: &StoreSource) -> Result<Self, StoreError> {
        Self::begin(store, true).await
    }

    async fn begin(store: &StoreSource, writes: bool) -> Result<Self, StoreError> {
        Ok(Self(match store.database()? {
            Database::Sqlite(url) => {
                Connection::Sqlite(sqlite::transfer::Transaction::begin(url, writes)?.into())
            }
            Database::Postgres(url) => Connection::Postgres(
                postgres::transfer::Transaction::begin(url, writes).await?.into(),
            ),
        }))
    }

    /// Returns what was ignored in the URL or the environment.
    pub fn warnings(&self) -> &[String] {
        match &self.0 {
            Connection::Sqlite(_) => &[],
            Connection::Postgres(it) => it.warnings(),
        }
    }

    /// Returns the flocks that have rows, apart from those of nests.
    pub async fn flocks(&self) -> Result<BTreeMap<String, Counts>, StoreError> {
        let mut flocks = BTreeMap::<_, Counts>::new();
        for table in Table::ALL {
            let counts = match &self.0 {
                Connection::Sqlite(it) => it.count(table)?,
                Connection::Postgres(it) => it.count(table).await?,
            };
            for (flock, rows) in counts {
                flocks.entry(flock).or_default().add(table, rows.cast_unsigned());
            }
        }
        Ok(flocks)
    }

    /// Returns whether a nest of this flock has renewed its row lately.
    pub async fn has_nests(&self, flock: &str) -> Result<bool, StoreError> {
        match &self.0 {
            Connection::Sqlite(it) => it.has_nests(flock),
            Connection::Postgres(it) => it.has_nests(flock).await,
        }
    }

    /// Returns the next rows of a table, by name and key. The page is empty after the last.
    pub async fn read(
        &self,
        flock: &str,
        table: Table,
        after: Option<&Item>,
    ) -> Result<Vec<Item>, StoreError> {
        let after = after.map_or(("", &[][..]), Item::key);
        match &self.0 {
            Connection::Sqlite(it) => it.read(flock, table, after),
            Connection::Postgres(it) => it.read(flock, table, after).await,
        }
    }

    /// Adds rows. Fails if the store has one of them already.
    pub async fn write(&self, flock: &str, items: &[Item]) -> Result<(), StoreError> {
        let added = match &self.0 {
            Connection::Sqlite(it) => it.write(flock, items)?,
            Connection::Postgres(it) => it.write(flock, items).await?,
        };
        let twice = "a row occurs twice, or a nest has written it meanwhile. Stop the flock's nests, \
                     and use an export that wasn't edited";
        (added == items.len() as u64).then_some(()).ok_or_else(|| StoreError::misconfigured(twice))
    }

    /// Makes all writes durable.
    pub async fn commit(self) -> Result<(), StoreError> {
        match self.0 {
            Connection::Sqlite(it) => it.commit(),
            Connection::Postgres(it) => it.commit().await,
        }
    }
}
