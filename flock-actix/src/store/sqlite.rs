//! The store in one SQLite file, which the nests of one machine share.
//!
//! - `location`: the file's path, and the files beside it.
//! - `worker`: a thread that runs jobs on one connection.
//! - `database`: opens a connection, and runs transactions. `schema`: finds and creates the tables.
//! - `queries`: the SQL of each operation. `changes`: the SQL for entries and receipts.
//! - `basics`: the clock, and the reading of rows.
//! - `views`: the tables and queries of views.
//! - `trash`: removes the items of logs in batches. `inbox`: the table and queries of the inbox.
//! - `triggers`: turns them off for a nest's own writes.
//! - `transfer`: one long transaction that reads or fills the whole file.
//! - `failure`: says what an error of SQLite means.

mod basics;
mod changes;
mod database;
mod failure;
mod inbox;
mod location;
mod queries;
mod schema;
#[cfg(feature = "ctl")]
pub(super) mod transfer;
mod trash;
mod triggers;
mod views;
mod worker;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use rusqlite::Connection;

use crate::store::sqlite::database::Role;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::location::Location;
use crate::store::sqlite::worker::Worker;
use crate::store::{
    Bounds, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview, PreviewsWithKeys,
    Receipt, Row, Store, StoreError, StoreFuture, WakeUp, Write, sql,
};

/// A longer log is reported. It shrinks to half of this whenever SQLite can start it anew.
const LONG_LOG_BYTES: u64 = 128 << 20;

/// A [`Store`] with two connections, so that a read never waits for the sync of a commit.
#[derive(Debug)]
pub(super) struct SqliteStore {
    // The readers are dropped first. The last connection to close moves the log into the file.
    query_workers: views::QueryWorkers,
    reader: Worker,
    writer: Worker,
    location: Location,
    /// The size of the write-ahead log at the last `expire`.
    log_bytes: AtomicU64,
}

impl SqliteStore {
    /// Takes what follows `sqlite:` in the URL. Doesn't touch the file.
    pub(super) fn new(url: &str) -> Result<Self, StoreError> {
        Self::start(Location::parse(url)?)
    }

    pub(super) fn at(path: &std::path::Path) -> Result<Self, StoreError> {
        Self::start(Location::of(path)?)
    }

    fn start(location: Location) -> Result<Self, StoreError> {
        Ok(Self {
            query_workers: views::QueryWorkers::new(),
            reader: Worker::spawn(location.clone(), Role::Reader)?,
            writer: Worker::spawn(location.clone(), Role::Writer)?,
            location,
            log_bytes: AtomicU64::new(0),
        })
    }
}

/// Runs `query` in one transaction on the worker's thread.
fn run<'a, T: Send + 'static>(
    worker: &'a Worker,
    flock: &str,
    query: impl FnOnce(&Connection, &str) -> Result<T, Failure> + Send + 'static,
) -> StoreFuture<'a, T> {
    let flock = flock.to_owned();
    worker.run(move |db| query(db, &flock))
}

impl Store for SqliteStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities::NAMED_MAPS
            | Capabilities::COPIES
            | Capabilities::LOGS
            | Capabilities::TRANSACTIONS
    }

    fn views(&self) -> Option<&dyn super::views::ViewStore> {
        Some(self)
    }

    fn inbox(&self) -> Option<&dyn super::inbox::InboxStore> {
        Some(self)
    }

    fn open(&self) -> StoreFuture<'_, ()> {
        // A worker connects for its first job. The writer goes first, as it creates the file.
        Box::pin(async {
            self.writer.run(|_| Ok(())).await?;
            self.reader.run(|_| Ok(())).await
        })
    }

    fn open_for_reading(&self) -> StoreFuture<'_, ()> {
        Box::pin(async {
            if matches!(self.location.path().try_exists(), Ok(false)) {
                return Err(sql::no_store().of(&self.location));
            }
            let inspect = |db: &Connection| match schema::inspect(db)? {
                content if content.has_flocks_tables() => Ok(()),
                _ => Err(sql::no_store().into()),
            };
            self.reader.run(inspect).await
        })
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        let whole = self.preview(flock, names, Bounds::new(0, usize::MAX));
        Box::pin(async { Ok(whole.await?.into_iter().map(|preview| preview.row).collect()) })
    }

    fn preview<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<Preview>> {
        let names = names.to_vec();
        run(&self.reader, flock, move |db, flock| queries::preview(db, flock, names, bounds))
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        let names = names.to_vec();
        run(&self.reader, flock, move |db, flock| {
            let keys_of =
                |name: &BirdName| changes::keys_if_few(db, (flock, name.as_str()), most_keys);
            let keys = names.iter().map(keys_of).collect::<Result<_, _>>()?;
            // The transaction has one snapshot.
            Ok(PreviewsWithKeys::new(queries::preview(db, flock, names, bounds)?, keys))
        })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        let (longer, flock, writes) = (sql::time_for(writes), flock.to_owned(), writes.to_vec());
        self.writer.run_longer(longer, move |db| {
            views::commit::with_views(db, &flock, &writes, || queries::commit(db, &flock, &writes))
        })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.entries_within(flock, name, after, Bounds::new(limit, usize::MAX))
    }

    fn entries_within<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        let (name, after) = (name.clone(), after.to_vec());
        run(&self.reader, flock, move |db, flock| {
            changes::entries(db, (flock, name.as_str()), &after, bounds)
        })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.receipts_within(flock, wanted, usize::MAX)
    }

    fn receipts_within<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
        bytes: usize,
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        let wanted = wanted.to_vec();
        run(&self.reader, flock, move |db, flock| {
            changes::receipts(db, flock, &wanted, bytes, basics::now())
        })
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        (after, before): (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        let (name, after, before) = (name.clone(), after.to_vec(), before.to_vec());
        run(&self.reader, flock, move |db, flock| {
            let bird = (flock, name.as_str());
            changes::list_receipts(db, bird, (&after, &before), bounds, basics::now())
        })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        let query = query.clone();
        run(&self.reader, flock, move |db, flock| queries::due(db, flock, &query))
    }

    fn any_due<'a>(
        &'a self,
        flock: &'a str,
        queries: &'a [DueQuery],
    ) -> StoreFuture<'a, Vec<bool>> {
        let queries: Vec<_> = queries.iter().map(DueQuery::first_only).collect();
        run(&self.reader, flock, move |db, flock| {
            queries.iter().map(|query| Ok(!queries::due(db, flock, query)?.is_empty())).collect()
        })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let species = species.to_owned();
        let after = after.map_or("", BirdName::as_str).to_owned();
        run(&self.reader, flock, move |db, flock| queries::list(db, flock, &species, &after, limit))
    }

    fn browse<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        let species = species.to_owned();
        let after = after.map_or("", BirdName::as_str).to_owned();
        self.on_query_worker(flock, move |db, flock| {
            queries::list(db, flock, &species, &after, limit)
        })
    }

    fn species<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        run(&self.reader, flock, |db, flock| queries::species(db, flock).map(Some))
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        let nest = nest.clone();
        run(&self.writer, flock, move |db, flock| queries::announce(db, flock, &nest))
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        run(&self.writer, flock, move |db, flock| queries::withdraw(db, flock, id))
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        run(&self.reader, flock, queries::nests)
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let location = self.location.clone();
            let log_bytes = self.reader.run(move |_| Ok(location.log_bytes())).await?;
            self.log_bytes.store(log_bytes, Ordering::Relaxed);
            let expire = move |db: &Connection, flock: &str| {
                Ok(queries::expire(db, flock, older_than)? | trash::sweep(db, flock)?)
            };
            sql::remove_expired(move || run(&self.writer, flock, expire)).await
        })
    }

    fn warning(&self) -> Option<String> {
        let bytes = self.log_bytes.load(Ordering::Relaxed);
        (bytes > LONG_LOG_BYTES).then(|| {
            format!(
                "the log (`-wal`) of {} has grown to {} MiB. It grows while any program keeps a \
                 read open, such as a backup or a stalled Litestream. End that read",
                self.location,
                bytes >> 20
            )
        })
    }
}
