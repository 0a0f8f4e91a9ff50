//! The operations on the inbox. They travel to the store like all others.

use flock_actix::store::StoreFuture;
use flock_actix::store::inbox::{Backlog, InboxRow, InboxStore, Order, Pick, RowId, Setback};

use crate::store::{Client, READ, WRITE};

impl InboxStore for Client {
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        self.run(READ, move |rows| async move { rows.open(&flock).await })
    }

    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>> {
        let flock = flock.to_owned();
        let pick = pick.clone();
        self.run(READ, move |rows| async move { rows.heads(&flock, &pick, limit).await })
    }

    fn set_back<'a>(
        &'a self,
        flock: &'a str,
        setbacks: &'a [(RowId, Setback)],
    ) -> StoreFuture<'a, ()> {
        let flock = flock.to_owned();
        let setbacks = setbacks.to_vec();
        self.run(WRITE, move |rows| async move { rows.set_back(&flock, &setbacks).await })
    }

    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>> {
        let flock = flock.to_owned();
        self.run(READ, move |rows| async move { rows.failing(&flock, limit).await })
    }

    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>> {
        let flock = flock.to_owned();
        self.run(READ, move |rows| async move { rows.count(&flock, limit).await })
    }

    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize> {
        let flock = flock.to_owned();
        let order = order.clone();
        self.run(WRITE, move |rows| async move { rows.apply(&flock, &order, limit).await })
    }
}
