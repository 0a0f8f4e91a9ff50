//! Reads or fills a whole store in one transaction, for `flockctl`. Not part of the public API.
//!
//! This bypasses the [`Store`](super::Store) trait, because the trait can't list flocks or receipts,
//! and runs each operation in a separate transaction.

use std::collections::BTreeMap;

pub use crate::store::items::{Counts, Item, Piece, Table, ViewGap, ViewRow, ViewVersion};
use crate::store::source::{Database, StoreSource};
use crate::store::{StoreError, postgres, sql, sqlite};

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
        Self::begin(store, false, false).await
    }

    /// Creates the tables unless they exist, and then begins the transaction.
    pub async fn for_writing(store: &StoreSource, with_views: bool) -> Result<Self, StoreError> {
        Self::begin(store, true, with_views).await
    }

    async fn begin(
        store: &StoreSource,
        writes: bool,
        with_views: bool,
    ) -> Result<Self, StoreError> {
        Ok(Self(match store.database()? {
            Database::Sqlite(url) => {
                Connection::Sqlite(sqlite::transfer::Transaction::begin(url, writes)?.into())
            }
            Database::Postgres(url) => Connection::Postgres(
                postgres::transfer::Transaction::begin(url, writes, with_views).await?.into(),
            ),
        }))
    }

    /// Creates the inbox of a flock within the transaction, unless it exists.
    pub async fn create_inbox(&self, flock: &str) -> Result<(), StoreError> {
        match &self.0 {
            Connection::Sqlite(transaction) => transaction.create_inbox(flock),
            Connection::Postgres(transaction) => transaction.create_inbox(flock).await,
        }
    }

    /// Keeps the versions of Flock that don't know the pause of all work from opening the store, or lets them.
    pub async fn mark_as_paused(&self, is_paused: bool) -> Result<(), StoreError> {
        let statement = sql::mark_as_paused(is_paused);
        match &self.0 {
            Connection::Sqlite(transaction) => transaction.execute(&statement),
            Connection::Postgres(transaction) => transaction.execute(&statement).await,
        }
    }

    /// Returns what was ignored in the URL, the environment or the store.
    pub fn warnings(&self) -> &[String] {
        match &self.0 {
            Connection::Sqlite(_) => &[],
            Connection::Postgres(transaction) => transaction.warnings(),
        }
    }

    /// Returns the flocks that have rows, apart from those of nests and views.
    pub async fn flocks(&self) -> Result<BTreeMap<String, Counts>, StoreError> {
        let mut flocks = BTreeMap::<_, Counts>::new();
        for table in Table::ALL {
            let counts = match &self.0 {
                Connection::Sqlite(transaction) => transaction.count(table)?,
                Connection::Postgres(transaction) => transaction.count(table).await?,
            };
            for (flock, rows) in counts {
                flocks.entry(flock).or_default().add(table, rows.cast_unsigned());
            }
        }
        flocks.retain(|_, counts| {
            counts.birds + counts.entries + counts.receipts + counts.inbox_rows > 0
        });
        Ok(flocks)
    }

    /// Returns whether a nest of this flock has renewed its row lately.
    pub async fn has_nests(&self, flock: &str) -> Result<bool, StoreError> {
        match &self.0 {
            Connection::Sqlite(transaction) => transaction.has_nests(flock),
            Connection::Postgres(transaction) => transaction.has_nests(flock).await,
        }
    }

    /// Returns the next rows of a table, by name and key. The page is empty after the last.
    pub async fn read(
        &self,
        flock: &str,
        table: Table,
        after: Option<&Item>,
    ) -> Result<Vec<Item>, StoreError> {
        // The versions of views are few, and come in one page in the order of their adding.
        if table == Table::Views && after.is_some() {
            return Ok(Vec::new());
        }
        match &self.0 {
            Connection::Sqlite(transaction) => transaction.read(flock, table, after),
            Connection::Postgres(transaction) => transaction.read(flock, table, after).await,
        }
    }

    /// Returns the position of the first item whose [owner](Item::owner) has no row.
    pub async fn first_orphan(
        &self,
        flock: &str,
        items: &[Item],
    ) -> Result<Option<usize>, StoreError> {
        let mut names: Vec<_> =
            items.iter().filter_map(Item::owner).map(|name| name.as_str()).collect();
        names.dedup();
        let absent = match &self.0 {
            _ if names.is_empty() => return Ok(None),
            Connection::Sqlite(transaction) => transaction.absent(flock, &names)?,
            Connection::Postgres(transaction) => transaction.absent(flock, &names).await?,
        };
        Ok(items.iter().position(|item| {
            item.owner().is_some_and(|name| absent.iter().any(|missing| missing == name.as_str()))
        }))
    }

    /// Adds rows of one table. Fails if the store has one of them already, but a version of a view
    /// replaces that of the store, with its rows and gaps. All other views get a gap for each bird.
    pub async fn write(&self, flock: &str, items: &[Item]) -> Result<(), StoreError> {
        let added = match &self.0 {
            Connection::Sqlite(transaction) => transaction.write(flock, items)?,
            Connection::Postgres(transaction) => transaction.write(flock, items).await?,
        };
        let twice = "a row occurs twice, or a nest has written it meanwhile. Stop the flock's nests, \
                     and use an export that wasn't edited";
        (added == items.len() as u64).then_some(()).ok_or_else(|| StoreError::misconfigured(twice))
    }

    /// Fails if the reads so far may not be of one snapshot.
    pub fn check_snapshot(&self) -> Result<(), StoreError> {
        match &self.0 {
            Connection::Sqlite(transaction) => transaction.check_snapshot(),
            Connection::Postgres(_) => Ok(()),
        }
    }

    /// Makes all writes durable.
    pub async fn commit(self) -> Result<(), StoreError> {
        match self.0 {
            Connection::Sqlite(transaction) => transaction.commit(),
            Connection::Postgres(transaction) => transaction.commit().await,
        }
    }
}
