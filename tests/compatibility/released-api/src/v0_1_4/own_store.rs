//! A user's own store with logs and an inbox. It extends the one for version 0.1.2, and keeps only what
//! version 0.1.4 hands it. So its tests fail if Flock comes to need a further method, field or promise.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::logs::LogReader;
use flock_actix::store::inbox::{
    Backlog, Failing, InboxRow, InboxStore, Order, Pick, RowId, Setback,
};
use flock_actix::store::views::{Declaration, ViewStore};
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, LOG_KEYS, ListedBird, ListedNest, NestRow, Preview,
    PreviewsWithKeys, Row, Store, StoreFuture, WakeUp, Write,
};
use flock_actix::{BirdName, Flock};

use super::wallet::{Wallet, WalletCalls as _, wallet};
use crate::v0_1_1::birds::PATIENCE;
use crate::v0_1_2::own_store::{OwnStore, Tables};

implement!(Backlog, Failing, InboxRow, Order, Pick, PreviewsWithKeys, Setback => Clone, Debug, Eq, Send, Sync);
implement!(RowId => Copy, Debug, Ord, Send, Sync);

#[derive(Clone, Debug, Default)]
struct StoreWithInbox {
    base: OwnStore,
    /// The rows of each flock, the oldest first.
    rows: Arc<Mutex<BTreeMap<String, Vec<InboxRow>>>>,
}

impl StoreWithInbox {
    fn run<'a, T>(
        &'a self,
        flock: &'a str,
        operation: impl FnOnce(&mut Tables, &mut Vec<InboxRow>) -> T + Send + 'a,
    ) -> StoreFuture<'a, T> {
        self.base.run(flock, move |tables| {
            operation(tables, self.rows.lock().unwrap().entry(flock.into()).or_default())
        })
    }
}

fn write(tables: &mut Tables, inbox: &mut Vec<InboxRow>, write: &Write) -> bool {
    let Write { row, changes, .. } = write;
    let mut plain = write.clone();
    plain.changes.clears_entries = false;
    for key in tables.entries.get(&row.name).into_iter().flat_map(BTreeMap::keys) {
        let is_trash = changes.trashed_ranges.iter().any(|it: &Range<Bytes>| it.contains(key));
        if is_trash || (changes.clears_entries && key[..] < *LOG_KEYS) {
            plain.changes.entries.entry(key.clone()).or_insert(None);
        }
    }
    let is_accepted = tables.write(plain);
    inbox.retain(|it| !(is_accepted && changes.taken_rows.contains(&it.id)));
    is_accepted
}

impl Store for StoreWithInbox {
    pass_on! {
        open() -> ();
        load(flock: &'a str, names: &'a [BirdName]) -> Vec<Row>;
        preview_with_keys(flock: &'a str, names: &'a [BirdName], bounds: Bounds, most_keys: usize) -> PreviewsWithKeys;
        entries(flock: &'a str, name: &'a BirdName, after: &'a [u8], limit: usize) -> Vec<(Bytes, Bytes)>;
        receipts(flock: &'a str, wanted: &'a [(BirdName, Bytes)]) -> Vec<Option<Bytes>>;
        due(flock: &'a str, query: &'a DueQuery) -> Vec<WakeUp>;
        list(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize) -> Vec<ListedBird>;
        announce(flock: &'a str, nest: &'a NestRow) -> ();
        withdraw(flock: &'a str, id: u64) -> ();
        nests(flock: &'a str) -> Vec<ListedNest>;
        expire(flock: &'a str, older_than: Duration) -> ();
    }

    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>> {
        self.run(flock, |tables, inbox| writes.iter().map(|it| write(tables, inbox, it)).collect())
    }

    fn capabilities(&self) -> Capabilities {
        const { Capabilities::NONE.with(Capabilities::LOGS) }
    }

    fn inbox(&self) -> Option<&dyn InboxStore> {
        Some(self)
    }
}

/// `None` unless the row fails.
fn failed_at(row: &InboxRow) -> Option<i64> {
    let Setback { error, failures: 0_u32.., failed_at, retry_at: _ } = row.setback.as_ref()?;
    (!error.is_empty()).then_some(*failed_at)
}

fn is_meant(order: &Order, row: &InboxRow) -> bool {
    let Failing { bird, work, until } = match order {
        Order::Retry(which) | Order::Drop(which) => which,
        Order::Erase(bird) => return *bird == row.bird,
    };
    failed_at(row).is_some_and(|at| at <= *until)
        && bird.iter().all(|it| *it == row.bird)
        && work.iter().all(|it| [&row.method, &row.id.number.to_string()].contains(&it))
}

impl InboxStore for StoreWithInbox {
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()> {
        self.run(flock, |_, _| ())
    }

    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>> {
        self.run(flock, move |_, rows| {
            // The lowest rank is picked first.
            let rank = |row: &InboxRow| match pick {
                Pick::After(name) => (row.setback.is_none() && row.bird > *name).then_some(0),
                Pick::Newest => Some(-row.id.number),
                Pick::Due(now) => row.setback.as_ref()?.retry_at.filter(|at| at <= now),
            };
            let birds: BTreeSet<_> =
                rows.iter().filter_map(|it| Some((rank(it)?, &it.bird))).collect();
            let heads =
                birds.iter().filter_map(|(_, bird)| rows.iter().find(|it| it.bird == **bird));
            heads.take(limit).cloned().collect()
        })
    }

    fn set_back<'a>(&'a self, flock: &'a str, new: &'a [(RowId, Setback)]) -> StoreFuture<'a, ()> {
        self.run(flock, move |_, rows| {
            for (id, setback) in new {
                rows.iter_mut()
                    .filter(|it| it.id == *id)
                    .for_each(|it| it.setback = Some(setback.clone()));
            }
        })
    }

    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>> {
        self.run(flock, move |_, rows| {
            rows.iter().filter(|it| failed_at(it).is_some()).take(limit).cloned().collect()
        })
    }

    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>> {
        self.run(flock, move |_, rows| {
            let mut rows = rows.clone();
            rows.sort_by(|a, b| a.method.cmp(&b.method));
            let count = |rows: &[InboxRow]| Backlog {
                method: rows[0].method.clone(),
                rows: rows.len() as u64,
                failing: rows.iter().filter_map(failed_at).count() as u64,
                oldest: rows[0].inserted_at,
            };
            let mut all: Vec<_> = rows.chunk_by(|a, b| a.method == b.method).map(count).collect();
            all.sort_by_key(|it| Reverse(it.rows));
            all.truncate(limit);
            all
        })
    }

    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize> {
        self.run(flock, move |_, rows| match order {
            Order::Retry(_) => {
                let meant = rows.iter_mut().filter(|it| is_meant(order, it));
                meant.filter_map(|it| it.setback.take()).take(limit).count()
            }
            _ => rows.extract_if(.., |it| is_meant(order, it)).take(limit).count(),
        })
    }
}

/// What a store on a server needs, beyond what this one uses.
fn further_items(
    views: &dyn ViewStore,
    view: &Declaration,
    all: PreviewsWithKeys,
) -> PreviewsWithKeys {
    let _: (bool, StoreFuture<'_, Option<String>>) =
        (view.is_of_log, views.columns("shop", view.id));
    let previews: Vec<Preview> = all.previews;
    let keys: Vec<Option<Vec<Bytes>>> = all.receipt_keys;
    PreviewsWithKeys::new(previews, keys)
}

#[cfg(feature = "testing")]
#[tokio::test]
async fn a_store_that_was_written_for_the_release_conforms() {
    let store = StoreWithInbox::default();
    flock_actix::store::conformance::check(|| store.clone()).await.expect("it conforms");
}

#[tokio::test]
async fn a_store_that_was_written_for_the_release_has_logs_and_an_inbox() {
    let store = StoreWithInbox::default();
    let row = |number: u8| InboxRow {
        id: RowId { number: number.into(), key: [number; 16] },
        bird: "wallet-1".into(),
        method: "book".into(),
        args: format!(r#"{{"cents": {number}00}}"#),
        inserted_at: 0,
        setback: None,
    };
    store.rows.lock().unwrap().insert("shop".into(), vec![row(1), row(2)]);
    let nest = Flock::builder("shop").store(store.clone()).species::<Wallet>();
    let nest = nest.local().await.expect("it starts");
    let wallet = wallet(&nest, 1);
    assert_eq!(wallet.at_least(300).until_some().deadline(PATIENCE).await, Ok(300));
    let page = LogReader::<i64>::new(&wallet, "ledger").from(0, 9).await;
    assert_eq!(page.expect("the log is readable").items, [100, 200]);
    assert_eq!(store.rows.lock().unwrap()["shop"], []);
}
