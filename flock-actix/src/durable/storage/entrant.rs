//! What waits in the committer's queues: the gate of one bird, or the writes of a transaction.

use std::sync::Arc;

use flock_proto::{BirdName, Time};

use crate::durable::storage::held_up::Cause;
use crate::durable::storage::history::Lineage;
use crate::durable::storage::queues::Place;
use crate::store::{StoreError, Write};

/// The committer never splits an entrant.
pub(crate) trait Entrant: Send + Sync {
    fn names(&self) -> &[BirdName];

    /// Appends one write for each name, or none if it has given up.
    fn begin_commit(self: Arc<Self>, batch: &mut Vec<Write>);

    /// When the oldest change in the write from [`Self::begin_commit`] was made.
    fn waits_since(&self) -> Option<Time>;

    /// Why no attempt at a commit may begin any more, if that is so.
    fn obstacle(&self) -> Option<&'static str>;

    /// Takes the store's verdict on the write from [`Self::begin_commit`].
    fn on_committed(self: Arc<Self>, accepted: &[bool]);

    /// Schedules another attempt at the write from [`Self::begin_commit`]. Without an error, none was
    /// made.
    fn requeue(self: Arc<Self>, error: Option<&StoreError>, place: Place);

    /// Like [`Self::requeue`], for a write that must not hold up others.
    fn set_apart(self: Arc<Self>, cause: Cause);

    /// Notes that the write has failed in a batch of its own. Returns whether it has done so before,
    /// at another number of the nest's successful commits.
    fn fails_alone(&self, successes: u32) -> bool;

    fn abandon(self: Arc<Self>);

    /// What the store has confirmed of this instance, if anything.
    fn lineage(&self) -> Option<Lineage>;
}
