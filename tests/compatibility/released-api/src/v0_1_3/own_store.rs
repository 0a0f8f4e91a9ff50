//! A user's own store with all optional methods. It extends the one for version 0.1.2, and keeps only what
//! version 0.1.3 hands it. So its tests fail if Flock comes to need a further method, field or promise.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::store::views::ViewStore;
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview, Receipt, Row,
    Status, Store, StoreError, StoreFuture, WakeUp, Write,
};
use flock_actix::{BirdName, Flock};

use super::own_views::Views;
use super::till::{Line, TillCalls as _, Total, run_first_build, second_build, till};
use crate::v0_1_1::birds::PATIENCE;
use crate::v0_1_2::own_store::{OwnStore, Tables};

implement!(Bounds, Capabilities => Copy, Debug, Eq, Send, Sync);
implement!(Capabilities => Default);
implement!(Preview => Clone, Debug, Eq, Send, Sync);

#[derive(Clone, Debug, Default)]
pub(super) struct FullStore {
    base: OwnStore,
    views: Arc<Mutex<BTreeMap<String, Views>>>,
}

impl FullStore {
    pub(super) fn run<'a, T>(
        &'a self,
        flock: &'a str,
        operation: impl FnOnce(&mut Tables, &mut Views) -> T + Send + 'a,
    ) -> StoreFuture<'a, T> {
        self.base.run(flock, move |tables| {
            operation(tables, self.views.lock().unwrap().entry(flock.into()).or_default())
        })
    }
}

fn write(tables: &mut Tables, views: &mut Views, write: &Write) -> bool {
    let Write { row, changes, .. } = write;
    let mut plain = write.clone();
    for key in tables.entries.get(&row.name).into_iter().flat_map(BTreeMap::keys) {
        if changes.cleared_ranges.iter().any(|range: &std::ops::Range<Bytes>| range.contains(key)) {
            plain.changes.entries.entry(key.clone()).or_insert(None);
        }
    }
    if !tables.write(plain) {
        return false;
    }
    if row.status == Status::Deleted {
        tables.receipts.retain(|id, _| {
            id.0 != row.name || !id.1.starts_with(b"c") || changes.receipts.contains_key(&id.1)
        });
    }
    views.on_written(row, &changes.views);
    true
}

impl Store for FullStore {
    pass_on! {
        open() -> ();
        open_for_reading() -> ();
        load(flock: &'a str, names: &'a [BirdName]) -> Vec<Row>;
        entries(flock: &'a str, name: &'a BirdName, after: &'a [u8], limit: usize) -> Vec<(Bytes, Bytes)>;
        entries_within(flock: &'a str, name: &'a BirdName, after: &'a [u8], bounds: Bounds) -> Vec<(Bytes, Bytes)>;
        receipts(flock: &'a str, wanted: &'a [(BirdName, Bytes)]) -> Vec<Option<Bytes>>;
        receipts_within(flock: &'a str, wanted: &'a [(BirdName, Bytes)], bytes: usize) -> Vec<Option<Bytes>>;
        due(flock: &'a str, query: &'a DueQuery) -> Vec<WakeUp>;
        any_due(flock: &'a str, queries: &'a [DueQuery]) -> Vec<bool>;
        list(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize) -> Vec<ListedBird>;
        browse(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize) -> Vec<ListedBird>;
        announce(flock: &'a str, nest: &'a NestRow) -> ();
        withdraw(flock: &'a str, id: u64) -> ();
        nests(flock: &'a str) -> Vec<ListedNest>;
        expire(flock: &'a str, older_than: Duration) -> ();
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.run(flock, |tables, views| writes.iter().map(|it| write(tables, views, it)).collect())
    }

    fn preview<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        Bounds { entries, bytes, .. }: Bounds,
    ) -> StoreFuture<'a, Vec<Preview>> {
        self.run(flock, move |tables, _| {
            let preview = |mut row: Row| {
                if row.record.len() > bytes {
                    let omitted = std::mem::take(&mut row.record).len();
                    return Preview::new(row, omitted, None);
                }
                let all = tables.entries.get(&row.name).cloned().unwrap_or_default();
                Preview::new(row, 0, (all.len() <= entries).then(|| all.into_iter().collect()))
            };
            names.iter().filter_map(|name| tables.read(name)).map(preview).collect()
        })
    }

    fn list_receipts<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        (after, before): (&'a [u8], &'a [u8]),
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        self.run(flock, move |tables, _| {
            let is_wanted = |id: &(BirdName, Bytes)| id.0 == *name && id.1 > after && id.1 < before;
            let wanted = tables.receipts.iter().filter(|(id, _)| is_wanted(id));
            let alive = wanted.filter_map(|((_, key), (receipt, written))| {
                let life = receipt.life.checked_sub(written.elapsed())?;
                Some((key.clone(), Receipt { value: receipt.value.clone(), life }))
            });
            alive.take(bounds.entries).collect()
        })
    }

    fn species<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        self.run(flock, |tables, _| {
            let rows = tables.birds.values().filter(|it| it.exists() || it.wake_at.is_some());
            Some(Vec::from_iter(rows.map(|it| it.species.clone()).collect::<BTreeSet<_>>()))
        })
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::NAMED_MAPS | Capabilities::COPIES
    }

    fn views(&self) -> Option<&dyn ViewStore> {
        Some(self)
    }

    fn warning(&self) -> Option<String> {
        None
    }

    fn reconnects(&self) -> u64 {
        0
    }
}

/// What a store on a server and its tests need, beyond what this one uses.
fn trouble(error: StoreError, bird: BirdName, Preview { row, omitted, entries, .. }: Preview) {
    let _: Option<&[BirdName]> = error.due_to([bird]).culprits();
    let _: (Row, usize, Option<Vec<(Bytes, Bytes)>>) = (row, omitted, entries);
}

const fn at_compile_time(row: Row) -> (Bounds, Preview, bool) {
    let has_copies = Capabilities::NONE.contains(Capabilities::COPIES);
    (Bounds::new(1_usize, 1_usize), Preview::new(row, 0_usize, None), has_copies)
}

#[cfg(feature = "testing")]
#[tokio::test]
async fn a_store_that_was_written_for_the_release_conforms() {
    let store = FullStore::default();
    flock_actix::store::conformance::check(|| store.clone()).await.expect("it conforms");
}

#[tokio::test]
async fn a_store_that_was_written_for_the_release_has_named_maps_checks_views_and_erasure() {
    use flock_actix::check::Verdict;

    let store = FullStore::default();
    let nest = || Flock::builder("shop").store(store.clone());
    run_first_build(nest(), &[1, 2, 3]).await;
    let report = second_build(nest()).check().await.expect("the store is readable");
    assert_eq!(report.birds_with(Verdict::Upgraded), 3, "{report}");
    assert_eq!(report.exit_code(), std::process::ExitCode::SUCCESS);

    let nest = second_build(nest()).local().await.expect("it starts");
    assert_eq!(till(&nest, 2).add(1, 5).deadline(PATIENCE).await, Ok(()));
    assert_eq!(nest.erase("till-3").deadline(PATIENCE).await, Ok(()));
    let filled =
        async { tokio::try_join!(nest.view::<Total>().filled(), nest.view::<Line>().filled()) };
    tokio::time::timeout(PATIENCE, filled).await.expect("the fill ends").expect("it succeeds");
    let totals = vec![Total { till: 2, cents: 205 }, Total { till: 1, cents: 100 }];
    assert_eq!(nest.view::<Total>().rev().all().await, Ok(totals));
    let lines = nest.view::<Line>().key("till-2").all().await.expect("the view is complete");
    assert_eq!(lines.iter().map(|it| it.cents).collect::<Vec<_>>(), [200, 5]);
}
