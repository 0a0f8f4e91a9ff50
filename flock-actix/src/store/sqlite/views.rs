//! Views in SQLite.
//!
//! - `catalog`: creates the tables and the database views, and keeps the list of views.
//! - `indexes`: builds the indexes that views ask for. `statistics`: tells the planner how large a view is.
//! - `rows`: reads and writes rows and gaps. `commit`: what a commit of birds does to them.

pub(super) mod catalog;
pub(super) mod commit;
mod indexes;
mod rows;
mod statistics;

use std::sync::{Arc, Mutex};

use flock_proto::BirdName;
use rusqlite::{Connection, OptionalExtension as _};
use tokio::sync::Semaphore;

use crate::base::runtime::lock;
use crate::store::sqlite::database::Role;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::worker::Worker;
use crate::store::sqlite::{SqliteStore, run};
use crate::store::views::sql::QUERIES_AT_ONCE;
use crate::store::views::{
    BirdFill, Column, Declaration, EntriesFill, Filled, Found, Gap, Index, ListedView, Progress,
    QUERY_LIMIT, Read, ScanStep, ViewId, ViewStore,
};
use crate::store::{StoreError, StoreFuture};

/// In earlier versions of SQLite, a checkpoint during another connection's write can damage the file.
const CHECKPOINTS_BESIDE_WRITES: i32 = 3_051_003;

/// The connections for queries. Each is opened when all others are busy.
#[derive(Debug)]
pub(super) struct QueryWorkers {
    permits: Arc<Semaphore>,
    /// A query holds a clone of its worker's token until it has ended, even if nobody waits for it.
    workers: Mutex<Vec<(Arc<Worker>, Arc<()>)>>,
}

impl QueryWorkers {
    pub(super) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(QUERIES_AT_ONCE)), workers: Mutex::default() }
    }
}

impl SqliteStore {
    fn idle_query_worker(&self) -> Result<(Arc<Worker>, Arc<()>), StoreError> {
        let mut workers = lock(&self.query_workers.workers);
        if let Some(idle) = workers.iter().find(|(_, token)| Arc::strong_count(token) == 1) {
            return Ok(idle.clone());
        }
        let new = (Arc::new(Worker::spawn(self.location.clone(), Role::Reader)?), Arc::new(()));
        workers.push(new.clone());
        Ok(new)
    }

    fn query<T: Default + Send + 'static>(
        &self,
        flock: &str,
        query: impl FnOnce(&Connection, &str) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        self.on_query_worker(flock, |db, flock| {
            if catalog::has_tables(db)? { query(db, flock) } else { Ok(T::default()) }
        })
    }

    pub(super) fn on_query_worker<T: Send + 'static>(
        &self,
        flock: &str,
        query: impl FnOnce(&Connection, &str) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        let flock = flock.to_owned();
        Box::pin(async move {
            let permit = self.query_workers.permits.clone().acquire_owned().await;
            let (worker, token) = self.idle_query_worker()?;
            let busy = (token, permit);
            let query = move |db: &Connection| {
                let _busy = busy;
                query(db, &flock)
            };
            worker.run_longer(QUERY_LIMIT, query).await
        })
    }

    /// Runs a fill without syncing, so that commits needn't wait for the disk. That is safe: if a power failure
    /// undoes the fill, it also undoes the fill's changes to the gaps and the scan.
    fn write_fill<T: Send + 'static>(
        &self,
        flock: &str,
        write: impl FnOnce(&Connection, &str) -> Result<T, Failure> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        let flock = flock.to_owned();
        Box::pin(async move {
            let written = self.writer.run_without_sync(move |db| write(db, &flock)).await?;
            self.checkpoint().await;
            Ok(written)
        })
    }

    /// Moves the log into the file. Otherwise the writer would do that for a thousand pages at once, while
    /// all commits wait. It still does if this fails.
    async fn checkpoint(&self) {
        if rusqlite::version_number() >= CHECKPOINTS_BESIDE_WRITES {
            let _permit = self.query_workers.permits.acquire().await;
            if let Ok((worker, _token)) = self.idle_query_worker() {
                let _ = worker.checkpoint().await;
            }
        }
    }
}

impl ViewStore for SqliteStore {
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()> {
        let view = view.clone();
        run(&self.writer, flock, move |db, flock| catalog::declare(db, flock, &view, nest))
    }

    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>> {
        run(&self.reader, flock, catalog::list)
    }

    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()> {
        let view = view.clone();
        run(&self.writer, flock, move |db, flock| catalog::show(db, flock, &view))
    }

    fn has_index<'a>(&'a self, &index: &'a Index) -> StoreFuture<'a, bool> {
        self.reader.run(move |db| indexes::exists(db, &index))
    }

    fn build_index<'a>(&'a self, &index: &'a Index) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.query("", move |db, _| indexes::check(db, &index)).await?;
            self.writer.run(move |db| indexes::build(db, &index)).await
        })
    }

    fn has_statistics<'a>(&'a self, _: &'a [Column]) -> StoreFuture<'a, bool> {
        self.reader.run(statistics::exist)
    }

    fn build_statistics<'a>(&'a self, _: &'a [Column]) -> StoreFuture<'a, ()> {
        self.writer.run(statistics::add)
    }

    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool> {
        run(&self.writer, flock, move |db, flock| catalog::remove(db, flock, view, only_if_begun))
    }

    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>> {
        self.query(flock, move |db, flock| catalog::progress(db, flock, view))
    }

    fn read<'a>(&'a self, flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>> {
        let read = read.clone();
        self.query(flock, move |db, flock| rows::read(db, flock, &read))
    }

    fn columns<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<String>> {
        self.query(flock, move |db, _| {
            let sql = "SELECT columns FROM flock_view_rows WHERE view_id = ?1 LIMIT 1";
            Ok(db.query_row(sql, [view.0], |row| row.get(0)).optional()?)
        })
    }

    fn gaps<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        after: &'a str,
        limit: usize,
    ) -> StoreFuture<'a, Vec<Gap>> {
        let after = after.to_owned();
        run(&self.reader, flock, move |db, _| rows::gaps(db, view, &after, limit))
    }

    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled> {
        let (birds, scan) = (birds.to_vec(), scan.cloned());
        self.write_fill(flock, move |db, flock| rows::fill(db, flock, view, &birds, scan))
    }

    fn backfills(&self) -> bool {
        true
    }

    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool> {
        let name = name.clone();
        run(&self.writer, flock, move |db, flock| rows::claim(db, flock, view, &name, claim))
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        let part = part.clone();
        self.write_fill(flock, move |db, flock| rows::fill_entries(db, flock, view, &part))
    }
}
