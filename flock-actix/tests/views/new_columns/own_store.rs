//! A user's store that keeps views, but doesn't backfill.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::birds::BirdName;
use flock_actix::store::views::*;
use flock_actix::store::{
    Bytes, DueQuery, ListedBird, ListedNest, NestRow, Row, Store, StoreFuture, WakeUp, Write,
};
use flock_actix::testing::MemoryStore;

use crate::new_columns::builds::{first, second, set};
use crate::site::{filled, missing};

#[derive(Debug)]
struct Own(Box<dyn Store>, OwnViews<MemoryStore>);

#[derive(Debug)]
struct OwnViews<V>(V);

impl Store for Own {
    pass_on_the_required!();

    fn views(&self) -> Option<&dyn ViewStore> {
        Some(&self.1)
    }
}

impl<V: ViewStore> ViewStore for OwnViews<V> {
    pass_on! {
        fn declare<'a>(flock: &'a str, view: &'a Declaration, nest: i64) -> StoreFuture<'a, ()>;
        fn list<'a>(flock: &'a str) -> StoreFuture<'a, Vec<ListedView>>;
        fn show<'a>(flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()>;
        fn remove<'a>(flock: &'a str, view: ViewId, only_if_begun: bool) -> StoreFuture<'a, bool>;
        fn progress<'a>(flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>>;
        fn read<'a>(flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>>;
        fn gaps<'a>(flock: &'a str, view: ViewId, after: &'a str, limit: usize) -> StoreFuture<'a, Vec<Gap>>;
        fn fill<'a>(flock: &'a str, view: ViewId, birds: &'a [BirdFill], scan: Option<&'a ScanStep>)
            -> StoreFuture<'a, Filled>;
        fn claim<'a>(flock: &'a str, view: ViewId, name: &'a BirdName, claim: i64) -> StoreFuture<'a, bool>;
        fn fill_entries<'a>(flock: &'a str, view: ViewId, part: &'a EntriesFill) -> StoreFuture<'a, bool>;
    }
}

#[simulated::test]
async fn a_table_is_filled_anew_and_a_view_still_extends() {
    let store = MemoryStore::new();
    let builder =
        || Flock::builder("shop").store(Own(Box::new(store.clone()), OwnViews(store.clone())));
    let old = first::host(builder()).local().await.unwrap();
    set(&old, 1, 5).await;
    old.leave().await.unwrap();

    let new = second::host(builder()).local().await.unwrap();
    assert_eq!(filled::<second::StateRow>(&new).await[0].count, Some(5));
    set(&new, 1, 6).await;
    assert_eq!(missing::<first::StateRow>(&new).await, 1);
    assert_eq!(missing::<first::Reading>(&new).await, 0);
}
