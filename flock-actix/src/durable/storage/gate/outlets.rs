//! The two ways in which a write leaves its gate: the nest's committer takes it, or a transaction borrows it.

use std::sync::Arc;

use flock_proto::{BirdName, Time};

use crate::durable::storage::entrant::Entrant;
use crate::durable::storage::gate::Gate;
use crate::durable::storage::held_up::Cause;
use crate::durable::storage::history::Lineage;
use crate::durable::storage::queues::Place;
use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;
use crate::store::{StoreError, Write};

impl Gate {
    /// Returns the write for the version that `publish` hands over, and keeps it from the committer. All earlier
    /// versions must be committed. Later ones wait for its verdict. Without a write, the gate is closed.
    pub(crate) fn lend_write(self: &Arc<Self>, publish: impl FnOnce()) -> Option<Write> {
        lock(&self.state).is_queued = true;
        publish();
        let write = Self::begin_commit(self);
        if write.is_none() {
            self.on_lent_write_refused();
        }
        write
    }

    pub(crate) fn on_lent_write_accepted(self: &Arc<Self>) {
        let bytes = lock(&self.state).flight.as_ref().map_or(0, |it| it.write.row.record.len());
        Self::on_committed(self, true);
        if let Some(lineage) = Self::lineage(self).filter(|_| !planted(Bug::NoWitness)) {
            self.storage.history.note_commit(lineage, bytes);
        }
    }

    pub(crate) fn on_lent_write_refused(self: &Arc<Self>) {
        self.close("a transaction of the bird was given up".into());
    }

    pub(crate) fn is_open(&self) -> bool {
        lock(&self.state).closed.is_none()
    }
}

impl Entrant for Gate {
    fn names(&self) -> &[BirdName] {
        std::slice::from_ref(&self.name)
    }

    fn begin_commit(self: Arc<Self>, batch: &mut Vec<Write>) {
        batch.extend(Self::begin_commit(&self));
    }

    fn waits_since(&self) -> Option<Time> {
        Self::waits_since(self)
    }

    fn obstacle(&self) -> Option<&'static str> {
        Self::obstacle(self)
    }

    fn on_committed(self: Arc<Self>, accepted: &[bool]) {
        Self::on_committed(&self, accepted == [true]);
    }

    fn requeue(self: Arc<Self>, error: Option<&StoreError>, place: Place) {
        Self::requeue(&self, error, place);
    }

    fn set_apart(self: Arc<Self>, cause: Cause) {
        Self::set_apart(&self, cause);
    }

    fn fails_alone(&self, successes: u32) -> bool {
        Self::fails_alone(self, successes)
    }

    fn abandon(self: Arc<Self>) {
        Self::abandon(&self);
    }

    fn lineage(&self) -> Option<Lineage> {
        Self::lineage(self)
    }
}
