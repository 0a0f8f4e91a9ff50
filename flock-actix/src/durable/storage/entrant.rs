//! What waits in the committer's queues: the gate of one bird, or the writes of a transaction.

use std::sync::Arc;

use flock_proto::{BirdName, Time};

use crate::durable::storage::held_up::Cause;
use crate::durable::storage::history::Lineage;
use crate::durable::storage::queues::Place;
use crate::store::{StoreError, Write};

/// The committer never splits an entrant. The methods do what those of `Gate` with the same names do.
pub(crate) trait Entrant: Send + Sync {
    fn names(&self) -> &[BirdName];

    /// Appends one write for each name, or none if it has given up.
    fn begin_commit(self: Arc<Self>, batch: &mut Vec<Write>);

    fn waits_since(&self) -> Option<Time>;

    fn obstacle(&self) -> Option<&'static str>;

    fn on_committed(self: Arc<Self>, accepted: &[bool]);

    fn requeue(self: Arc<Self>, error: Option<&StoreError>, place: Place);

    fn set_apart(self: Arc<Self>, cause: Cause);

    fn fails_alone(&self, successes: u32) -> bool;

    fn abandon(self: Arc<Self>);

    fn lineage(&self) -> Option<Lineage>;
}
