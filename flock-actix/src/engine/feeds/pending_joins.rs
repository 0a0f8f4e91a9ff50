//! Matches a follower's call with its cursor in a replica.
//!
//! The snapshot comes as the call's answer, and the position among the events comes over the
//! subscription. Either may be first. Both carry the same *join id*.

use std::sync::{Arc, Mutex, Weak};

use tokio::sync::oneshot;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::engine::feeds::follower::Follower;
use crate::engine::feeds::record::Record;
use crate::engine::feeds::replica::Cursor;

/// A follower, and where to send its cursor and the presence list at that position.
type Waiter = (Weak<Follower>, oneshot::Sender<(Cursor, Record)>);

#[derive(Default)]
pub(super) struct PendingJoins(Mutex<SortedMap<u64, Waiter>>);

/// An entry of [`PendingJoins`]. Dropping it removes the entry, unless a replica has taken that already.
pub(super) struct PendingJoin<'a> {
    joins: &'a PendingJoins,
    pub(super) id: u64,
    pub(super) cursor: oneshot::Receiver<(Cursor, Record)>,
}

impl PendingJoins {
    pub(super) fn add(&self, id: u64, follower: &Arc<Follower>) -> PendingJoin<'_> {
        let (to, cursor) = oneshot::channel();
        lock(&self.0).insert(id, (Arc::downgrade(follower), to));
        PendingJoin { joins: self, id, cursor }
    }

    pub(super) fn take(&self, id: u64) -> Option<Waiter> {
        lock(&self.0).remove(&id)
    }
}

impl Drop for PendingJoin<'_> {
    fn drop(&mut self) {
        self.joins.take(self.id);
    }
}
