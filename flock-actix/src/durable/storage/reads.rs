//! Reads rows, maps and receipts. Each read is bounded in bytes, and small ones overtake large ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, Time};
use tokio::sync::Semaphore;

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::runtime::tasks;
use crate::base::runtime::threads::Executor;
use crate::cluster::overload::gauge::Gauge;
use crate::cluster::overload::load::Wait;
use crate::durable::format::key_space::is_item;
use crate::durable::format::record::Record;
use crate::durable::storage::client::{Client, OperationClass, within};
use crate::durable::storage::key_filter::{KeyFilter, MOST_KEYS};
use crate::durable::storage::loader::{BatchKey, Loader};
use crate::durable::storage::outage::Operation;
use crate::store::{
    Bounds, Preview, PreviewsWithKeys, Receipt, Row, Status, StoreError, StoreErrorKind,
};

/// The limits for what is read together with a waking bird's row. They are small, because up to 256 birds share that
/// read.
const SMALL: Bounds = Bounds::new(256, 16 << 10);

/// The size of a batch of large rows, and of a batch of receipts.
const BATCH_BYTES: usize = 1 << 20;

const FIRST_PAGE: Bounds = Bounds::new(256, 64 << 10);
const LATER_PAGE: Bounds = Bounds::new(2048, BATCH_BYTES);

/// How many first pages of maps are read at a time.
const FIRST_PAGES: usize = 4;

/// The size of a page of receipts.
const LISTED_BYTES: usize = 1 << 20;

/// The limits of a page that no caller waits for.
const BACKGROUND_PAGE: Bounds = Bounds::new(1024, LISTED_BYTES);
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type Entries = Vec<(Bytes, Bytes)>;

pub(crate) struct Reads {
    client: Arc<Client>,
    rows: Loader<SmallRow>,
    birds: Loader<WakingBird>,
    large_rows: Loader<LargeRow>,
    receipts: Loader<(BirdName, Bytes)>,
    /// The wait for a permit to read a page of a map.
    maps: Gauge,
    first_pages: Semaphore,
    /// One large read at a time leaves a connection, and a share of the link, to the small ones.
    large: Semaphore,
    background: Semaphore,
}

/// Asks for a row if it is small.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct SmallRow(BirdName);

/// Asks for the same, with a small map and the keys of a few receipts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct WakingBird(BirdName);

pub(crate) struct FirstRead {
    pub(crate) row: Option<Row>,
    /// Set if the bird's maps have come with the row.
    pub(crate) entries: Option<Entries>,
    pub(crate) keys: Option<KeyFilter>,
}

/// Asks for a row whose record had this size.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LargeRow(BirdName, usize);

impl Reads {
    pub(super) fn new(client: Arc<Client>) -> Arc<Self> {
        Arc::new(Self {
            rows: Loader::new(&client.clocks),
            birds: Loader::new(&client.clocks),
            large_rows: Loader::new(&client.clocks),
            receipts: Loader::new(&client.clocks),
            maps: Gauge::default(),
            first_pages: Semaphore::new(FIRST_PAGES),
            large: Semaphore::new(1),
            background: Semaphore::new(1),
            client,
        })
    }

    pub(super) fn start(self: &Arc<Self>, near_birds: &Executor, on: &Executor) {
        Loader::start(self, |reads| &reads.rows, on);
        Loader::start(self, |reads| &reads.birds, near_birds);
        Loader::start(self, |reads| &reads.large_rows, on);
        Loader::start(self, |reads| &reads.receipts, on);
    }

    /// How long the slowest kind of read takes, with its wait for a batch or a permit.
    pub(crate) fn wait(&self, now: Time) -> Wait {
        let Self { rows, birds, large_rows, receipts, maps, .. } = self;
        let gauges = [&rows.gauge, &birds.gauge, &large_rows.gauge, &receipts.gauge, maps];
        gauges.into_iter().map(|gauge| gauge.read(now)).max().unwrap_or_default()
    }

    /// Like [`Self::wait`], but the last read of a row counts however long ago it was.
    pub(crate) fn expected_wait(&self, now: Time) -> Duration {
        self.wait(now).time.max(self.rows.gauge.last()).max(self.birds.gauge.last())
    }

    pub(crate) fn close(&self) {
        self.rows.close();
        self.birds.close();
        self.large_rows.close();
        self.receipts.close();
    }

    /// Reads a bird's row. The read begins after this call, so it sees all earlier commits.
    pub(crate) async fn load(&self, name: &BirdName) -> Result<Option<Row>, StoreError> {
        match self.preview(name).await? {
            Some(preview) => self.complete(preview).await,
            None => Ok(None),
        }
    }

    /// Reads receipts of a bird, in the order of the keys. The reads begin after this call.
    pub(crate) async fn receipts(
        &self,
        name: &BirdName,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, StoreError> {
        let reads = keys.iter().map(|key| self.receipts.load((name.clone(), key.clone())));
        let mut values = Vec::with_capacity(keys.len());
        for read in reads.collect::<Vec<_>>() {
            values.push(read.await?);
        }
        Ok(values)
    }

    /// Reads the receipts that any of these birds have under one key.
    pub(crate) async fn receipts_among(
        &self,
        names: &[BirdName],
        key: &Bytes,
    ) -> Result<Vec<Bytes>, StoreError> {
        let reads = names.iter().map(|name| self.receipts.load((name.clone(), key.clone())));
        let mut values = Vec::new();
        for read in reads.collect::<Vec<_>>() {
            values.extend(read.await?);
        }
        Ok(values)
    }

    pub(crate) async fn receipt(
        &self,
        name: &BirdName,
        key: Bytes,
    ) -> Result<Option<Bytes>, StoreError> {
        self.receipts.load((name.clone(), key)).await
    }

    /// Reads the first of a bird's receipts whose keys lie between two others. Empty if there are none.
    pub(crate) async fn list_receipts(
        &self,
        name: &BirdName,
        keys: (&[u8], &[u8]),
        most: usize,
    ) -> Result<Vec<(Bytes, Receipt)>, StoreError> {
        let bounds = Bounds::new(most, LISTED_BYTES);
        let read = || {
            self.client.run_with(
                Operation::Read,
                OperationClass::Large(LISTED_BYTES),
                move |store, flock| store.list_receipts(flock, name, keys, bounds),
            )
        };
        self.client.with_retries(read).await
    }

    /// Like [`Self::list_receipts`], for a read that no caller waits for. The nest makes one such read at a time, and
    /// its failure doesn't count as an outage.
    pub(super) async fn list_receipts_in_background(
        &self,
        name: &BirdName,
        keys: (&[u8], &[u8]),
    ) -> Result<Vec<(Bytes, Receipt)>, String> {
        let Client { store, flock, .. } = &*self.client;
        let _permit = self.background.acquire().await;
        within(BACKGROUND_TIMEOUT, store.list_receipts(flock, name, keys, BACKGROUND_PAGE)).await
    }

    /// Like [`Self::load`], but retries after a failure, as [`Client::with_retries`] does.
    pub(crate) async fn load_with_retries(
        &self,
        name: &BirdName,
    ) -> Result<Option<Row>, StoreError> {
        tasks::erased(self.client.with_retries(|| self.load(name))).await
    }

    /// Reads a row, without its record if that is large.
    pub(crate) async fn preview(&self, name: &BirdName) -> Result<Option<Preview>, StoreError> {
        self.rows.load(SmallRow(name.clone())).await
    }

    /// Returns the whole row. It may be newer than the preview.
    async fn complete(&self, preview: Preview) -> Result<Option<Row>, StoreError> {
        match preview.omitted {
            0 => Ok(Some(preview.row)),
            bytes => self.large_rows.load(LargeRow(preview.row.name, bytes)).await,
        }
    }

    /// Reads a row, and its map if that comes with it. A large row isn't read again if `earlier` has
    /// its stamp.
    pub(crate) async fn bird(
        &self,
        name: &BirdName,
        earlier: Option<Row>,
    ) -> Result<FirstRead, StoreError> {
        let read_at = self.client.clocks.now();
        let (preview, keys) = self.birds.load(WakingBird(name.clone())).await?.unwrap_or_default();
        let stamp = preview.as_ref().map(|preview| preview.row.stamp);
        let (row, entries) = match preview {
            None => (None, None),
            Some(Preview { row, omitted: 0, entries }) => (Some(row), entries),
            Some(large) => match earlier.filter(|row| row.stamp == large.row.stamp) {
                Some(row) => (Some(row), None),
                None => (self.complete(large).await?, None),
            },
        };
        let has_row = row.as_ref().is_some_and(|row| row.status != Status::Deleted);
        // A large row may be newer than the keys.
        let keys = keys.filter(|_| row.as_ref().map(|row| row.stamp) == stamp);
        Ok(FirstRead {
            row,
            entries,
            keys: keys.map(|keys| KeyFilter::new(&keys, read_at, has_row)),
        })
    }

    fn count(&self, found: &[Preview]) {
        let whole = found.iter().filter(|preview| preview.omitted == 0).count();
        self.client.counters.rows_read.fetch_add(whole as u64, Ordering::Relaxed);
    }

    /// Returns the map that belongs to this row, or `None` if the row has changed meanwhile. `known`
    /// is what has come with the row.
    pub(crate) async fn map(
        &self,
        row: &Row,
        known: Option<Entries>,
    ) -> Result<Option<Entries>, StoreError> {
        // Entries may be left from an earlier bird.
        if known.as_ref().is_some_and(Vec::is_empty) || !Record::has_map(&row.record) {
            return Ok(Some(Vec::new()));
        }
        if let Some(mut known) = known {
            known.retain(|(key, _)| !is_item(key));
            return Ok(Some(known));
        }
        let entries = self.pages(&row.name).await?;
        let is_same =
            self.preview(&row.name).await?.is_some_and(|preview| preview.row.stamp == row.stamp);
        Ok(is_same.then_some(entries))
    }

    /// Reads the entries of all maps of the name, whatever its row says.
    pub(crate) async fn pages(&self, name: &BirdName) -> Result<Entries, StoreError> {
        let mut entries = Entries::new();
        let mut halvings = 0;
        loop {
            let (permits, page, class, after) = match entries.last() {
                None => (&self.first_pages, FIRST_PAGE, OperationClass::Small(0), Bytes::new()),
                Some((key, _)) => {
                    (&self.large, LATER_PAGE, OperationClass::Large(BATCH_BYTES), key.clone())
                }
            };
            let bounds = Bounds::new((page.entries >> halvings).max(1), page.bytes >> halvings);
            let timing = self.maps.begin(self.client.clocks.now());
            let _permit = permits.acquire().await;
            timing.succeed(self.client.clocks.now());
            let read = self.client.run_with(Operation::Read, class, |store, flock| {
                store.entries_within(flock, name, &after, bounds)
            });
            match read.await {
                Err(error) if error.culprits().is_some() && bounds.entries > 1 => halvings += 1,
                Err(error) => return Err(error),
                Ok(page) => {
                    let is_last = !bounds.are_reached_by(&page)
                        || page.last().is_some_and(|entry| is_item(&entry.0));
                    entries.extend(page.into_iter().filter(|(key, _)| !is_item(key)));
                    if is_last {
                        return Ok(entries);
                    }
                }
            }
        }
    }
}

impl BatchKey for SmallRow {
    type Found = Preview;
    type Owner = Reads;

    async fn read(reads: &Reads, ids: &[Self]) -> Result<SortedMap<Self, Preview>, StoreError> {
        let names: Vec<_> = ids.iter().map(|id| id.0.clone()).collect();
        let bounds = Bounds::new(0, SMALL.bytes);
        let found = reads.client.read(|store, flock| store.preview(flock, &names, bounds)).await?;
        reads.count(&found);
        Ok(found.into_iter().map(|preview| (Self(preview.row.name.clone()), preview)).collect())
    }
}

impl BatchKey for WakingBird {
    type Found = (Option<Preview>, Option<Vec<Bytes>>);
    type Owner = Reads;

    async fn read(reads: &Reads, ids: &[Self]) -> Result<SortedMap<Self, Self::Found>, StoreError> {
        let names: Vec<_> = ids.iter().map(|id| id.0.clone()).collect();
        let read = reads
            .client
            .read(|store, flock| store.preview_with_keys(flock, &names, SMALL, MOST_KEYS));
        let PreviewsWithKeys { previews, receipt_keys } = read.await?;
        reads.count(&previews);
        let keys = receipt_keys.into_iter().map(|keys| (None, keys));
        let mut found: SortedMap<_, Self::Found> = ids.iter().cloned().zip(keys).collect();
        for preview in previews {
            let name = Self(preview.row.name.clone());
            found.entry(name).or_default().0 = Some(preview);
        }
        Ok(found)
    }
}

impl BatchKey for LargeRow {
    type Found = Row;
    type Owner = Reads;

    fn is_enough<'a>(ids: impl Iterator<Item = &'a Self>) -> bool {
        ids.map(|id| id.1).sum::<usize>() >= BATCH_BYTES
    }

    async fn read(reads: &Reads, ids: &[Self]) -> Result<SortedMap<Self, Row>, StoreError> {
        let names = Vec::from_iter(ids.iter().map(|id| id.0.clone()).collect::<SortedSet<_>>());
        let class = OperationClass::Large(ids.iter().map(|id| id.1).sum());
        let _permit = reads.large.acquire().await;
        let rows = reads
            .client
            .run_with(Operation::Read, class, |store, flock| store.load(flock, &names))
            .await?;
        reads.client.counters.rows_read.fetch_add(rows.len() as u64, Ordering::Relaxed);
        let row_of = |id: &Self| rows.iter().find(|row| row.name == id.0).cloned();
        Ok(ids.iter().filter_map(|id| Some((id.clone(), row_of(id)?))).collect())
    }
}

/// The name of a bird, and the key of one of its receipts.
impl BatchKey for (BirdName, Bytes) {
    type Found = Bytes;
    type Owner = Reads;

    async fn read(reads: &Reads, ids: &[Self]) -> Result<SortedMap<Self, Bytes>, StoreError> {
        let mut values = Vec::with_capacity(ids.len());
        while let Some(rest @ [_, ..]) = ids.get(values.len()..) {
            let read =
                reads.client.read(|store, flock| store.receipts_within(flock, rest, BATCH_BYTES));
            let first = read.await?;
            let bytes: usize = first.iter().flatten().map(Bytes::len).sum();
            if first.len() > rest.len() || (first.len() < rest.len() && bytes < BATCH_BYTES) {
                let why = "the store's `receipts` didn't return one result for each key";
                return Err(StoreError::new(StoreErrorKind::Misconfigured, why));
            }
            values.extend(first);
        }
        Ok(ids.iter().zip(values).filter_map(|(id, value)| Some((id.clone(), value?))).collect())
    }
}
