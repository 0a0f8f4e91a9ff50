//! A log's first item commits between a fill's read and its write.

use std::fmt;
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::birds::BirdName;
use flock_actix::store::inbox::InboxStore;
use flock_actix::store::views::*;
use flock_actix::store::{
    Bytes, Capabilities, DueQuery, ListedBird, ListedNest, NestRow, Row, Store, StoreFuture,
    WakeUp, Write,
};
use tokio::sync::{mpsc, oneshot};

use crate::PATIENCE;
use crate::site::{Site, filled};
use crate::wallets::*;

struct Holding(&'static dyn Store, HoldingViews);

struct HoldingViews(&'static dyn ViewStore, mpsc::UnboundedSender<HeldWrite>);

/// A write of a fill, which goes on when this is dropped.
struct HeldWrite {
    has_claim: bool,
    _release: oneshot::Sender<()>,
}

impl HoldingViews {
    async fn hold(&self, has_claim: bool) {
        let (release, released) = oneshot::channel();
        _ = self.1.send(HeldWrite { has_claim, _release: release });
        _ = released.await;
    }
}

impl fmt::Debug for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Store for Holding {
    pass_on_the_required!();
    pass_on! {
        fn capabilities() -> Capabilities;
        fn inbox() -> Option<&dyn InboxStore>;
    }

    fn views(&self) -> Option<&dyn ViewStore> {
        Some(&self.1)
    }
}

impl ViewStore for HoldingViews {
    pass_on! {
        fn declare<'a>(flock: &'a str, view: &'a Declaration, nest: i64) -> StoreFuture<'a, ()>;
        fn list<'a>(flock: &'a str) -> StoreFuture<'a, Vec<ListedView>>;
        fn show<'a>(flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()>;
        fn remove<'a>(flock: &'a str, view: ViewId, only_if_begun: bool) -> StoreFuture<'a, bool>;
        fn progress<'a>(flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>>;
        fn read<'a>(flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>>;
        fn gaps<'a>(flock: &'a str, view: ViewId, after: &'a str, limit: usize) -> StoreFuture<'a, Vec<Gap>>;
        fn claim<'a>(flock: &'a str, view: ViewId, name: &'a BirdName, claim: i64) -> StoreFuture<'a, bool>;
    }

    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled> {
        Box::pin(async move {
            self.hold(birds.iter().any(|bird| matches!(bird.basis, Basis::Claim(_)))).await;
            self.0.fill(flock, view, birds, scan).await
        })
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            self.hold(true).await;
            self.0.fill_entries(flock, view, part).await
        })
    }
}

on!(memory, sqlite, postgres: a_fill_of_an_empty_log_keeps_the_row_of_its_first_item);
async fn a_fill_of_an_empty_log_keeps_the_row_of_its_first_item(site: &Site) {
    let tip = async |nest: &Flock| wallet(nest, 1).tip(1, String::new()).deadline(PATIENCE).await;
    let nest = site.nest(wallets).await;
    tip(&nest).await.unwrap();
    nest.leave().await.unwrap();

    let store = &**Box::leak(Box::new(site.source().into_store().unwrap()));
    let (held, mut writes) = mpsc::unbounded_channel();
    let store = Holding(store, HoldingViews(store.views().unwrap(), held));
    let nest = with_view(Flock::builder("shop").store(store)).local().await.unwrap();
    loop {
        let write = tokio::time::timeout(PATIENCE, writes.recv()).await.unwrap().unwrap();
        if write.has_claim {
            book_all(&nest, 1, 5..6).await;
            break;
        }
        // The new stamp fails the batch, so the bird is filled alone.
        tip(&nest).await.unwrap();
    }
    drop(writes);
    assert_eq!(filled::<Entry>(&nest).await, [Entry { id: 1, position: 0, cents: 5 }]);
}
