//! The conformance suite names each method that a wrapper forgets to pass on.

#[macro_use]
#[path = "../common/pass_on.rs"]
mod pass_on;

use std::time::Duration;

use flock_actix::store::conformance::{WatchedStore, check, check_wrapper};
use flock_actix::store::inbox::InboxStore;
use flock_actix::store::views::ViewStore;
use flock_actix::store::{
    Bounds, Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Preview,
    PreviewsWithKeys, Receipt, Row, Store, StoreFuture, WakeUp, Write,
};
use flock_proto::BirdName;

/// Passes on only what the compiler demands, so all else has its default.
#[derive(Debug)]
struct Bare(WatchedStore);

impl Store for Bare {
    pass_on_the_required!();
}

/// Behaves as if it lacked the method with this name.
#[derive(Debug)]
struct Forgetful(WatchedStore, Bare, &'static str);

macro_rules! forgetful {
    ($(fn $method:ident$(<$life:lifetime>)?($($name:ident: $kind:ty),*) -> $result:ty;)*) => {
        const WITH_DEFAULTS: &[&str] = &[$(stringify!($method)),*];

        #[warn(clippy::missing_trait_methods)]
        impl Store for Forgetful {
            pass_on_the_required!();
            $(fn $method$(<$life>)?(&$($life)? self, $($name: $kind),*) -> $result {
                let store: &dyn Store = if self.2 == stringify!($method) { &self.1 } else { &self.0 };
                store.$method($($name),*)
            })*
        }
    };
}

forgetful! {
    fn open_for_reading() -> StoreFuture<'_, ()>;
    fn preview<'a>(flock: &'a str, names: &'a [BirdName], bounds: Bounds) -> StoreFuture<'a, Vec<Preview>>;
    fn preview_with_keys<'a>(flock: &'a str, names: &'a [BirdName], bounds: Bounds, most_keys: usize)
        -> StoreFuture<'a, PreviewsWithKeys>;
    fn entries_within<'a>(flock: &'a str, name: &'a BirdName, after: &'a [u8], bounds: Bounds)
        -> StoreFuture<'a, Vec<(Bytes, Bytes)>>;
    fn receipts_within<'a>(flock: &'a str, wanted: &'a [(BirdName, Bytes)], bytes: usize)
        -> StoreFuture<'a, Vec<Option<Bytes>>>;
    fn list_receipts<'a>(flock: &'a str, name: &'a BirdName, keys: (&'a [u8], &'a [u8]), bounds: Bounds)
        -> StoreFuture<'a, Vec<(Bytes, Receipt)>>;
    fn any_due<'a>(flock: &'a str, queries: &'a [DueQuery]) -> StoreFuture<'a, Vec<bool>>;
    fn browse<'a>(flock: &'a str, species: &'a str, after: Option<&'a BirdName>, limit: usize)
        -> StoreFuture<'a, Vec<ListedBird>>;
    fn species<'a>(flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>>;
    fn capabilities() -> Capabilities;
    fn views() -> Option<&dyn ViewStore>;
    fn inbox() -> Option<&dyn InboxStore>;
    fn warning() -> Option<String>;
    fn reconnects() -> u64;
}

fn forgetting(method: &'static str) -> impl Fn(WatchedStore) -> Forgetful {
    move |inner| Forgetful(inner.clone(), Bare(inner), method)
}

#[simulated::test]
async fn a_wrapper_that_forgets_one_method_fails_with_its_name() {
    check_wrapper(forgetting("nothing")).await.unwrap();
    for &method in WITH_DEFAULTS {
        let failures = check_wrapper(forgetting(method)).await.expect_err(method);
        assert_eq!(failures.checks().collect::<Vec<_>>(), [method]);
        assert!(failures.to_string().contains(&format!("- {method}: the wrapper")), "{failures}");
    }
}

#[simulated::test]
async fn a_store_that_relies_on_all_defaults_conforms_but_is_no_whole_wrapper() {
    let inner = WatchedStore::default();
    check(|| Bare(inner.clone())).await.unwrap();
    let failures = check_wrapper(Bare).await.unwrap_err();
    assert_eq!(failures.checks().collect::<Vec<_>>(), WITH_DEFAULTS);
}
