//! A store in memory, which a test can make slow or unreliable.

mod inbox;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::Instant;

use crate::base::runtime::lock;
pub use crate::store::memory::inbox::Insertion;
use crate::store::{
    Bounds, Capabilities, Changes, DueQuery, LOG_KEYS, ListedBird, ListedNest, MARKER_LIFE,
    NestRow, PreviewsWithKeys, Receipt, Row, Status, Store, StoreError, StoreErrorKind,
    StoreFuture, WakeUp, Write,
};

/// A [`Store`] in memory, for tests. Its clones share their rows and their faults.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<Memory>>);

#[derive(Debug, Default)]
struct Memory {
    flocks: BTreeMap<String, Tables>,
    delay: Duration,
    is_away: bool,
    answers_to_lose: usize,
    commits: u64,
}

/// The rows of one flock, each with the time at which it was written.
#[derive(Debug, Default)]
struct Tables {
    birds: BTreeMap<BirdName, (Row, Instant)>,
    entries: BTreeMap<BirdName, BTreeMap<Bytes, Bytes>>,
    receipts: BTreeMap<(BirdName, Bytes), (Receipt, Instant)>,
    views: views::Views,
    inbox: inbox::Rows,
    nests: BTreeMap<u64, (NestRow, Instant)>,
    /// The time that `TestFlock::advance` has added for birds and receipts. Nests age in real time.
    skipped: Duration,
}

impl MemoryStore {
    /// Makes an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Delays every operation that begins from now on by this much.
    pub fn set_delay(&self, delay: Duration) {
        lock(&self.0).delay = delay;
    }

    /// While `away` is true, every operation fails with [`StoreErrorKind::Unavailable`].
    pub fn set_away(&self, away: bool) {
        lock(&self.0).is_away = away;
    }

    /// Applies the next `commits` commits, but fails them with [`StoreErrorKind::OutcomeUnknown`].
    pub fn lose_answers(&self, commits: usize) {
        lock(&self.0).answers_to_lose = commits;
    }

    /// Returns how many commits the store has applied. One commit may write many rows.
    pub fn commits(&self) -> u64 {
        lock(&self.0).commits
    }

    /// Returns how many receipts the store holds, including expired ones that no nest has removed
    /// yet. Each keyed call leaves one.
    pub fn receipt_count(&self) -> usize {
        lock(&self.0).flocks.values().map(|tables| tables.receipts.len()).sum()
    }

    /// Makes receipts and deletion markers older, and removes those that a nest would have removed.
    pub(crate) fn age(&self, span: Duration) {
        for tables in lock(&self.0).flocks.values_mut() {
            tables.skipped += span;
            tables.expire(MARKER_LIFE);
        }
    }

    fn run<'a, T>(
        &'a self,
        operation: impl FnOnce(&mut Memory) -> Result<T, StoreError> + Send + 'a,
    ) -> StoreFuture<'a, T> {
        Box::pin(async move {
            let delay = lock(&self.0).delay;
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let mut memory = lock(&self.0);
            if memory.is_away {
                return Err(StoreError::new(StoreErrorKind::Unavailable, "the test store is away"));
            }
            operation(&mut memory)
        })
    }

    fn with_tables<'a, T>(
        &'a self,
        flock: &'a str,
        operation: impl FnOnce(&mut Tables) -> T + Send + 'a,
    ) -> StoreFuture<'a, T> {
        self.run(move |memory| Ok(operation(memory.flocks.entry(flock.into()).or_default())))
    }
}

impl Tables {
    fn now(&self) -> Instant {
        Instant::now() + self.skipped
    }

    /// Removes old deletion markers and expired receipts.
    fn expire(&mut self, older_than: Duration) {
        let now = self.now();
        self.birds.retain(|_, (row, at)| {
            row.status != Status::Deleted || row.wake_at.is_some() || now - *at <= older_than
        });
        self.receipts.retain(|_, (receipt, at)| now - *at < receipt.life);
    }

    fn rows(&self) -> impl Iterator<Item = &Row> {
        self.birds.values().map(|(row, _)| row)
    }

    fn commit(&mut self, writes: &[Write]) -> Vec<bool> {
        let refused_groups: Vec<_> = writes
            .iter()
            .filter_map(|write| write.group.filter(|_| !self.accepts(write)))
            .collect();
        writes.iter().map(|write| !write.is_in_any(&refused_groups) && self.write(write)).collect()
    }

    fn accepts(&self, write: &Write) -> bool {
        let stamp = self.birds.get(&write.row.name).map(|(row, _)| row.stamp);
        write.fits(stamp, self.inbox.has_all(&write.changes.required_rows))
    }

    fn write(&mut self, write: &Write) -> bool {
        let Write { row, changes, .. } = write;
        let is_accepted = self.accepts(write);
        if is_accepted {
            self.birds.insert(row.name.clone(), (row.clone(), self.now()));
            if row.status == Status::Deleted {
                self.receipts.retain(|(name, key), _| *name != row.name || !key.starts_with(b"c"));
            }
            self.apply(&row.name, changes);
            self.views.on_written(row, &changes.views);
        }
        is_accepted
    }

    fn apply(&mut self, name: &BirdName, changes: &Changes) {
        if changes.clears_entries {
            self.entries.entry(name.clone()).or_default().retain(|key, _| key[..] >= *LOG_KEYS);
        }
        self.views.trash(name, &changes.trashed_ranges);
        self.inbox.take(&changes.taken_rows);
        for range in changes.cleared_ranges.iter().chain(&changes.trashed_ranges) {
            self.entries.entry(name.clone()).or_default().retain(|key, _| !range.contains(key));
        }
        for (key, value) in &changes.entries {
            let entries = self.entries.entry(name.clone()).or_default();
            match value {
                Some(value) => entries.insert(key.clone(), value.clone()),
                None => entries.remove(key),
            };
        }
        for (key, receipt) in &changes.receipts {
            self.receipts.insert((name.clone(), key.clone()), (receipt.clone(), self.now()));
        }
    }
}

impl Store for MemoryStore {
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
        self.run(|_| Ok(()))
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.with_tables(flock, move |tables| {
            names.iter().filter_map(|name| Some(tables.birds.get(name)?.0.clone())).collect()
        })
    }

    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        Box::pin(async move {
            let previews = self.preview(flock, names, bounds).await?;
            let mut memory = lock(&self.0);
            let receipts = &memory.flocks.entry(flock.into()).or_default().receipts;
            let keys_of = |name: &BirdName| {
                let later = receipts.range((name.clone(), Bytes::new())..).map(|(id, _)| id);
                let own = later.take_while(|(owner, _)| owner == name).map(|(_, key)| key.clone());
                let keys: Vec<_> = own.take(most_keys.saturating_add(1)).collect();
                (keys.len() <= most_keys).then_some(keys)
            };
            Ok(PreviewsWithKeys::new(previews, names.iter().map(keys_of).collect()))
        })
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.run(move |memory| {
            let tables = memory.flocks.entry(flock.into()).or_default();
            let accepted = tables.commit(writes);
            memory.commits += 1;
            let Some(left) = memory.answers_to_lose.checked_sub(1) else { return Ok(accepted) };
            memory.answers_to_lose = left;
            Err(StoreError::new(StoreErrorKind::OutcomeUnknown, "the test store lost an answer"))
        })
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.with_tables(flock, move |tables| {
            let later = (Bound::Excluded(after), Bound::Unbounded);
            let entries = tables.entries.get(name).into_iter();
            let page = entries.flat_map(|entries| entries.range::<[u8], _>(later)).take(limit);
            page.map(|(key, value)| (key.clone(), value.clone())).collect()
        })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.with_tables(flock, move |tables| {
            let find = |id| {
                tables.receipts.get(id).filter(|(receipt, at)| tables.now() - *at < receipt.life)
            };
            wanted.iter().map(|id| find(id).map(|(receipt, _)| receipt.value.clone())).collect()
        })
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        (after, before): (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        self.with_tables(flock, move |tables| {
            let first = Bound::Excluded((name.clone(), Bytes::copy_from_slice(after)));
            let later = tables.receipts.range((first, Bound::Unbounded));
            let own = later.take_while(|((owner, key), _)| owner == name && key[..] < *before);
            let alive = own.filter_map(|((_, key), (Receipt { value, life }, at))| {
                let life = life.checked_sub(tables.now() - *at).filter(|left| !left.is_zero())?;
                Some((key.clone(), Receipt { value: value.clone(), life }))
            });
            alive.take(bounds.entries).collect()
        })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.with_tables(flock, move |tables| {
            let mut due: Vec<_> = tables
                .rows()
                .filter(|row| row.species == query.species && query.slots.contains(&row.slot()))
                .filter_map(|row| Some(WakeUp { at: row.wake_at?, name: row.name.clone() }))
                .filter(|wake_up| wake_up.at <= query.until && Some(wake_up) > query.after.as_ref())
                .collect();
            due.sort();
            due.truncate(query.limit);
            due
        })
    }

    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        self.with_tables(flock, move |tables| {
            let rows =
                tables.rows().filter(|row| row.species == species && Some(&row.name) > after);
            let rows = rows.filter(|row| row.status != Status::Deleted).take(limit);
            rows.map(|row| ListedBird { name: row.name.clone(), status: row.status }).collect()
        })
    }

    fn species<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        self.with_tables(flock, |tables| {
            let rows =
                tables.rows().filter(|row| row.status != Status::Deleted || row.wake_at.is_some());
            Some(
                rows.map(|row| &row.species)
                    .collect::<BTreeSet<_>>()
                    .into_iter()
                    .cloned()
                    .collect(),
            )
        })
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        self.with_tables(flock, |tables| {
            tables.nests.insert(nest.id, (nest.clone(), Instant::now()));
        })
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.with_tables(flock, move |tables| drop(tables.nests.remove(&id)))
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.with_tables(flock, |tables| {
            let nests = tables.nests.values();
            nests.map(|(row, at)| ListedNest { row: row.clone(), age: at.elapsed() }).collect()
        })
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        self.with_tables(flock, move |tables| {
            tables.expire(older_than);
            tables.nests.retain(|_, (_, at)| at.elapsed() <= older_than);
        })
    }
}
