//! A user's own store with transactions. It extends the one for version 0.1.2, and keeps only what version
//! 0.1.5 hands it. So its tests fail if Flock comes to need a further method, field or promise.

use std::fmt::Debug;
use std::time::Duration;

use flock_actix::store::inbox::RowId;
use flock_actix::store::views::{Column, Declaration, Index, ViewStore};
use flock_actix::store::{
    Bytes, Capabilities, Changes, DueQuery, ListedBird, ListedNest, NestRow, Row, Store,
    StoreFuture, WakeUp, Write,
};
use flock_actix::transactions::Transact as _;
use flock_actix::{BirdName, Flock, Hatch, Stored, species};

use crate::v0_1_1::birds::PATIENCE;
use crate::v0_1_2::own_store::{OwnStore, Tables};

implement!(Index => Copy, Debug, Eq, Send, Sync);

#[derive(Clone, Debug, Default)]
struct StoreWithGroups {
    base: OwnStore,
}

fn write_group(tables: &mut Tables, group: &[Write]) -> Vec<bool> {
    let fits = |Write { seen, row, .. }: &Write| {
        [*seen, Some(row.stamp)].contains(&tables.read(&row.name).map(|it| it.stamp))
    };
    let all_fit = group.iter().all(fits);
    group.iter().map(|it| all_fit && tables.write(it.clone())).collect()
}

impl Store for StoreWithGroups {
    pass_on! {
        open() -> ();
        load(flock: &'a str, names: &'a [BirdName]) -> Vec<Row>;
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
        self.base.run(flock, |tables| {
            let groups = writes.chunk_by(|a, b| a.group.is_some_and(|it: u64| b.group == Some(it)));
            groups.flat_map(|group| write_group(tables, group)).collect()
        })
    }

    fn capabilities(&self) -> Capabilities {
        const { Capabilities::NONE.with(Capabilities::TRANSACTIONS) }
    }
}

/// What a store with an inbox or with views needs.
fn further_items(views: &dyn ViewStore, view: &Declaration, changes: Changes) -> Vec<RowId> {
    let indexes: &'static [Index] = view.indexes;
    let _: &'static [Column] = indexes[0].columns;
    let _: (StoreFuture<'_, bool>, StoreFuture<'_, ()>) =
        (views.has_index(&indexes[0]), views.build_index(&indexes[0]));
    changes.required_rows
}

#[cfg(feature = "testing")]
#[tokio::test]
async fn a_store_that_was_written_for_the_release_conforms() {
    let store = StoreWithGroups::default();
    flock_actix::store::conformance::check(|| store.clone()).await.expect("it conforms");
}

/// Needs nothing else of its store.
#[derive(Hatch)]
struct Cup(Stored<u8>);

#[species("cup", id = u8)]
impl Cup {
    fn fill_up(&mut self) -> u8 {
        *self.0.write() += 1;
        *self.0.read()
    }
}

#[tokio::test]
async fn a_store_that_was_written_for_the_release_keeps_transactions() {
    let store = StoreWithGroups::default();
    for (key, level) in [("first", 1), ("first", 1), ("second", 2)] {
        let nest = Flock::builder("cafe").species::<Cup>().store(store.clone());
        let nest = nest.local().await.expect("it starts");
        let [one, other] = [1, 2].map(|id| nest.by_id::<Cup>(id).expect("a name"));
        let both =
            one.transaction("fill", key, &()).with(&other).deadline(PATIENCE).run(async |tx| {
                Ok::<_, ()>([tx.call(one.fill_up()).await, tx.call(other.fill_up()).await])
            });
        assert_eq!(both.await, Ok(Ok([level; 2])));
        nest.leave().await.expect("it leaves");
    }
}
