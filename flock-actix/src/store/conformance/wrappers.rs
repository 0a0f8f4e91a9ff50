//! Checks that a store which wraps another one passes on the methods that have defaults.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use tokio::time::timeout;

use crate::base::runtime::lock;
use crate::store::conformance::fixture::{SPECIES, row};
use crate::store::conformance::{CHECK_LIMIT, Failures};
use crate::store::inbox::InboxStore;
use crate::store::memory::MemoryStore;
use crate::store::views::ViewStore;
use crate::store::{
    Bounds, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview, PreviewsWithKeys,
    Receipt, Row, SLOTS, Store, StoreFuture, WakeUp, Write,
};

const FLOCK: &str = "check";

/// Checks a store that wraps another one, for example to count its operations. `wrap` is called
/// several times, and must return the wrapper around the given store.
///
/// A wrapper that leaves out a method with a default compiles, and may pass [`check`](super::check).
/// But it hides what the inner store does in that method. The methods of [`ViewStore`] aren't tried.
///
/// # Errors
/// Names each method with a default whose call didn't reach the same method of the inner store.
pub async fn check_wrapper<S: Store>(
    mut wrap: impl FnMut(WatchedStore) -> S,
) -> Result<(), Failures> {
    let names = [row("a", 1).name];
    let keys = [(names[0].clone(), Bytes::from_static(b"key"))];
    let due = [DueQuery::new(SPECIES.into(), 0..SLOTS, 0, None, 1)];
    let bounds = Bounds::new(1, 1);
    let mut failures = Vec::new();
    // A new wrapper for each method, so that the call of another method can't make this one pass.
    macro_rules! try_out {
        ($method:ident($($argument:expr),*) $(.$wait:tt)?) => {
            let inner = WatchedStore::default();
            let wrapper = wrap(inner.clone());
            let call = async {
                let _ = wrapper.open().await;
                let _ = wrapper.$method($($argument),*)$(.$wait)?;
            };
            let _ = timeout(CHECK_LIMIT, call).await;
            if !lock(&inner.calls).contains(stringify!($method)) {
                let why = "the wrapper doesn't pass this method on to the store that it wraps";
                failures.push((stringify!($method), why.to_owned()));
            }
        };
    }
    try_out!(open_for_reading().await);
    try_out!(preview(FLOCK, &names, bounds).await);
    try_out!(preview_with_keys(FLOCK, &names, bounds, 1).await);
    try_out!(entries_within(FLOCK, &names[0], b"", bounds).await);
    try_out!(receipts_within(FLOCK, &keys, 1).await);
    try_out!(list_receipts(FLOCK, &names[0], (b"a", b"z"), bounds).await);
    try_out!(any_due(FLOCK, &due).await);
    try_out!(browse(FLOCK, SPECIES, None, 1).await);
    try_out!(species(FLOCK).await);
    try_out!(capabilities());
    try_out!(views());
    try_out!(inbox());
    try_out!(warning());
    try_out!(reconnects());
    if failures.is_empty() { Ok(()) } else { Err(Failures(failures)) }
}

/// The store in memory that [`check_wrapper`] hands to a wrapper. It notes which methods are called.
#[derive(Clone, Debug, Default)]
pub struct WatchedStore {
    store: MemoryStore,
    calls: Arc<Mutex<BTreeSet<&'static str>>>,
}

macro_rules! note_and_pass_on {
    ($(fn $method:ident$(<$life:lifetime>)?($($name:ident: $kind:ty),*) -> $result:ty;)*) => {$(
        fn $method$(<$life>)?(&$($life)? self, $($name: $kind),*) -> $result {
            lock(&self.calls).insert(stringify!($method));
            Store::$method(&self.store, $($name),*)
        }
    )*};
}

// A new method of `Store` belongs here, and if it has a default, also into `check_wrapper`.
#[warn(clippy::missing_trait_methods)]
impl Store for WatchedStore {
    note_and_pass_on! {
        fn open() -> StoreFuture<'_, ()>;
        fn open_for_reading() -> StoreFuture<'_, ()>;
        fn load<'a>(flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>>;
        fn preview<'a>(flock: &'a str, names: &'a [BirdName], bounds: Bounds) -> StoreFuture<'a, Vec<Preview>>;
        fn preview_with_keys<'a>(flock: &'a str, names: &'a [BirdName], bounds: Bounds, most_keys: usize)
            -> StoreFuture<'a, PreviewsWithKeys>;
        fn commit<'a>(flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>>;
        fn entries<'a>(flock: &'a str, name: &'a BirdName, after: &'a [u8], limit: usize)
            -> StoreFuture<'a, Vec<(Bytes, Bytes)>>;
        fn entries_within<'a>(flock: &'a str, name: &'a BirdName, after: &'a [u8], bounds: Bounds)
            -> StoreFuture<'a, Vec<(Bytes, Bytes)>>;
        fn receipts<'a>(flock: &'a str, wanted: &'a [(BirdName, Bytes)]) -> StoreFuture<'a, Vec<Option<Bytes>>>;
        fn receipts_within<'a>(flock: &'a str, wanted: &'a [(BirdName, Bytes)], bytes: usize)
            -> StoreFuture<'a, Vec<Option<Bytes>>>;
        fn list_receipts<'a>(flock: &'a str, name: &'a BirdName, keys: (&'a [u8], &'a [u8]), bounds: Bounds)
            -> StoreFuture<'a, Vec<(Bytes, Receipt)>>;
        fn due<'a>(flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>>;
        fn any_due<'a>(flock: &'a str, queries: &'a [DueQuery]) -> StoreFuture<'a, Vec<bool>>;
        fn list<'a>(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize)
            -> StoreFuture<'a, Vec<ListedBird>>;
        fn browse<'a>(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize)
            -> StoreFuture<'a, Vec<ListedBird>>;
        fn species<'a>(flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>>;
        fn announce<'a>(flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()>;
        fn withdraw<'a>(flock: &'a str, id: u64) -> StoreFuture<'a, ()>;
        fn nests<'a>(flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>>;
        fn expire<'a>(flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()>;
        fn capabilities() -> Capabilities;
        fn views() -> Option<&dyn ViewStore>;
        fn inbox() -> Option<&dyn InboxStore>;
        fn warning() -> Option<String>;
        fn reconnects() -> u64;
    }
}
