//! The operations on views. They travel to the store like all others.

use flock_actix::birds::BirdName;
use flock_actix::store::StoreFuture;
use flock_actix::store::views::{
    BirdFill, Declaration, EntriesFill, Filled, Found, Gap, ListedView, Progress, Read, ScanStep,
    ViewId, ViewStore,
};

use crate::store::{Client, READ, WRITE};

impl ViewStore for Client {
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        let view = view.clone();
        self.run(WRITE, move |rows| async move { rows.declare(&flock, &view, nest).await })
    }

    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>> {
        let flock = flock.to_owned();
        self.run(READ, move |rows| async move { rows.list(&flock).await })
    }

    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        let view = view.clone();
        self.run(WRITE, move |rows| async move { rows.show(&flock, &view).await })
    }

    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool> {
        let flock = flock.to_owned();
        self.run(WRITE, move |rows| async move { rows.remove(&flock, view, only_if_begun).await })
    }

    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>> {
        let flock = flock.to_owned();
        self.run(READ, move |rows| async move { rows.progress(&flock, view).await })
    }

    fn read<'a>(&'a self, flock: &'a str, read: &'a Read) -> StoreFuture<'a, Option<Found>> {
        let flock = flock.to_owned();
        let read = read.clone();
        self.run(READ, move |rows| async move { rows.read(&flock, &read).await })
    }

    fn gaps<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        after: &'a str,
        limit: usize,
    ) -> StoreFuture<'a, Vec<Gap>> {
        let flock = flock.to_owned();
        let after = after.to_owned();
        self.run(READ, move |rows| async move { rows.gaps(&flock, view, &after, limit).await })
    }

    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled> {
        let flock = flock.to_owned();
        let birds = birds.to_vec();
        let scan = scan.cloned();
        self.run(
            WRITE,
            move |rows| async move { rows.fill(&flock, view, &birds, scan.as_ref()).await },
        )
    }

    fn backfills(&self) -> bool {
        true
    }

    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool> {
        let flock = flock.to_owned();
        let name = name.clone();
        self.run(WRITE, move |rows| async move { rows.claim(&flock, view, &name, claim).await })
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        let flock = flock.to_owned();
        let part = part.clone();
        self.run(WRITE, move |rows| async move { rows.fill_entries(&flock, view, &part).await })
    }
}
