//! A user's own store. Like a database, it keeps only the columns that the required methods have. So its
//! tests fail if Flock comes to need a further method, field or promise.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::birds::BirdName;
use flock_actix::store::{
    Bytes, DueQuery, ListedBird, ListedNest, NestRow, Receipt, Row, Status, Store, StoreFuture,
    WakeUp, Write,
};

use crate::PATIENCE;
use crate::species::account::{Account, AddAfter, Amounts, Pay};
use crate::species::room::Add;

#[derive(Clone, Debug, Default)]
pub(crate) struct OwnStore(Arc<Mutex<BTreeMap<String, Tables>>>);

#[derive(Debug, Default)]
pub(crate) struct Tables {
    pub(crate) birds: BTreeMap<BirdName, Columns>,
    pub(crate) entries: BTreeMap<BirdName, BTreeMap<Bytes, Bytes>>,
    pub(crate) receipts: BTreeMap<(BirdName, Bytes), (Receipt, Instant)>,
    nests: BTreeMap<u64, (String, Option<String>, Instant)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Columns {
    pub(crate) species: String,
    stamp: i64,
    status: Status,
    slot: u16,
    pub(crate) wake_at: Option<i64>,
    record: Vec<u8>,
    written: Instant,
}

impl OwnStore {
    pub(crate) fn run<'a, T>(
        &'a self,
        flock: &'a str,
        operation: impl FnOnce(&mut Tables) -> T + Send + 'a,
    ) -> StoreFuture<'a, T> {
        Box::pin(
            async move { Ok(operation(self.0.lock().unwrap().entry(flock.into()).or_default())) },
        )
    }
}

impl Tables {
    pub(crate) fn read(&self, name: &BirdName) -> Option<Row> {
        let Columns { species, stamp, status, wake_at, record, .. } = self.birds.get(name)?.clone();
        Some(Row::new(name.clone(), species, stamp, status, wake_at, record))
    }

    pub(crate) fn write(&mut self, Write { seen, row, changes, .. }: Write) -> bool {
        let (slot, written) = (row.slot(), Instant::now());
        let Row { name, species, stamp, status, wake_at, record, .. } = row;
        if ![seen, Some(stamp)].contains(&self.birds.get(&name).map(|it| it.stamp)) {
            return false;
        }
        let entries = self.entries.entry(name.clone()).or_default();
        if changes.clears_entries {
            entries.clear();
        }
        for (key, value) in changes.entries {
            match value {
                Some(value) => entries.insert(key, value),
                None => entries.remove(&key),
            };
        }
        for (key, receipt) in changes.receipts {
            self.receipts.insert((name.clone(), key), (receipt, written));
        }
        let record = record.to_vec();
        self.birds.insert(name, Columns { species, stamp, status, slot, wake_at, record, written });
        true
    }
}

impl Columns {
    /// Users match this enum without a wildcard.
    pub(crate) const fn exists(&self) -> bool {
        match self.status {
            Status::Live | Status::Stopped => true,
            Status::Deleted => false,
        }
    }
}

impl Store for OwnStore {
    fn open(&self) -> StoreFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>> {
        self.run(flock, |tables| names.iter().filter_map(|name| tables.read(name)).collect())
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.run(flock, |tables| writes.iter().map(|write| tables.write(write.clone())).collect())
    }

    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.run(flock, move |tables| {
            let all = tables.entries.get(name).cloned().unwrap_or_default();
            all.into_iter().filter(|(key, _)| &key[..] > after).take(limit).collect()
        })
    }

    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.run(flock, move |tables| {
            let find = |id| tables.receipts.get(id).filter(|(it, at)| at.elapsed() < it.life);
            wanted.iter().map(|id| find(id).map(|(receipt, _)| receipt.value.clone())).collect()
        })
    }

    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>> {
        self.run(flock, move |tables| {
            let mut due: Vec<_> = tables
                .birds
                .iter()
                .filter(|(_, it)| it.species == query.species && query.slots.contains(&it.slot))
                .filter_map(|(name, it)| Some(WakeUp { at: it.wake_at?, name: name.clone() }))
                .filter(|it| it.at <= query.until && Some(it) > query.after.as_ref())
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
        self.run(flock, move |tables| {
            let later = tables.birds.iter().filter(|(name, _)| Some(*name) > after);
            let page = later.filter(|(_, it)| it.species == species && it.exists()).take(limit);
            page.map(|(name, it)| ListedBird { name: name.clone(), status: it.status }).collect()
        })
    }

    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()> {
        let NestRow { id, name, address } = nest.clone();
        self.run(flock, move |tables| {
            drop(tables.nests.insert(id, (name, address, Instant::now())))
        })
    }

    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()> {
        self.run(flock, move |tables| drop(tables.nests.remove(&id)))
    }

    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>> {
        self.run(flock, |tables| {
            let all = tables.nests.clone().into_iter();
            all.map(|(id, (name, address, at))| ListedNest {
                row: NestRow { id, name, address },
                age: at.elapsed(),
            })
            .collect()
        })
    }

    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()> {
        self.run(flock, move |tables| {
            let is_young = |at: Instant| at.elapsed() <= older_than;
            tables
                .birds
                .retain(|_, it| it.exists() || it.wake_at.is_some() || is_young(it.written));
            tables.receipts.retain(|_, (receipt, at)| at.elapsed() < receipt.life);
            tables.nests.retain(|_, (_, _, at)| is_young(*at));
        })
    }
}

#[tokio::test]
async fn a_store_that_was_written_for_the_release_conforms() {
    let store = OwnStore::default();
    flock_actix::store::conformance::check(|| store.clone()).await.expect("it conforms");
}

#[tokio::test]
async fn a_store_that_was_written_for_the_release_keeps_all_that_durable_birds_have() {
    let store = OwnStore::default();
    let join = || Flock::builder("bank").species::<Account>().store(store.clone()).join();
    let account = |nest: &Flock, id: u32| nest.by_id::<Account>(id).expect("a name");
    let nests = [join().await.expect("it starts"), join().await.expect("it joins")];
    for id in 1..=5 {
        for nest in &nests {
            assert_eq!(account(nest, id).send(Add(1)).once("key").deadline(PATIENCE).await, Ok(1));
        }
    }
    let [nest, _] = &nests;
    assert_eq!(account(nest, 1).send(Pay(2, 20)).deadline(PATIENCE).await, Ok(()));
    let later = AddAfter(Duration::from_secs(1), 30);
    assert_eq!(account(nest, 3).send(later).deadline(PATIENCE).await, Ok(()));
    assert_eq!(nest.stop("account-4").deadline(PATIENCE).await, Ok(()));
    assert_eq!(nest.delete("account-5").deadline(PATIENCE).await, Ok(()));
    for nest in nests {
        nest.leave().await.expect("it leaves");
    }

    let (nest, begun) = (join().await.expect("it starts"), Instant::now());
    assert_eq!(account(&nest, 1).send(Add(1)).once("key").deadline(PATIENCE).await, Ok(1));
    for (id, amounts) in (1..).zip([&[1][..], &[1, 20], &[1, 30], &[1], &[]]) {
        while account(&nest, id).send(Amounts).fresh().await.as_deref() != Ok(amounts) {
            assert!(begun.elapsed() < PATIENCE, "account {id} doesn't have {amounts:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
