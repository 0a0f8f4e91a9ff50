//! The two ways in which a write leaves its gate: the nest's committer takes it, or a transaction borrows it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use flock_proto::{BirdName, Time};

use crate::durable::storage::entrant::Entrant;
use crate::durable::storage::gate::{Gate, row_is_gone, superseded};
use crate::durable::storage::held_up::Cause;
use crate::durable::storage::history::Lineage;
use crate::durable::storage::queues::{Lane, Place};
use crate::runtime::bugs::{Bug, planted};
use crate::runtime::lock;
use crate::store::{Status, StoreError, StoreErrorKind, Write};

/// Keeps a gate's versions from the committer. Dropping it closes the gate, so that they are never committed.
pub(crate) struct Loan(Option<Arc<Gate>>);

impl Loan {
    /// Returns the write for all that was published. Later versions wait for its verdict.
    pub(crate) fn into_write(mut self) -> Option<Write> {
        // The gate never repeats a lent write, so it needs only the row.
        let take_changes =
            |kept: &mut Write| Write { changes: std::mem::take(&mut kept.changes), ..kept.clone() };
        let write = self.0.as_ref()?.begin_flight(take_changes)?;
        self.0 = None;
        Some(write)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.0.iter().for_each(Gate::on_lent_write_refused);
    }
}

impl Gate {
    /// All published versions must be committed.
    pub(crate) fn lend(self: &Arc<Self>) -> Loan {
        lock(&self.state).is_queued = true;
        Loan(Some(self.clone()))
    }

    pub(crate) fn on_lent_write_accepted(self: &Arc<Self>) {
        let bytes =
            lock(&self.state).flight.as_ref().map_or(0, |flight| flight.write.row.record.len());
        self.clone().on_committed(&[true]);
        if let Some(lineage) = self.lineage().filter(|_| !planted(Bug::NoWitness)) {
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
        lock(&self.state).flight.as_ref().map(|flight| flight.since)
    }

    fn obstacle(&self) -> Option<&'static str> {
        let deadline = lock(&self.state).deadline;
        let is_late = deadline.is_some_and(|deadline| self.now() >= deadline);
        let late = is_late.then_some("it was too slow for the deadline of a request");
        self.is_outdated().then_some("the store has lost commits that it had confirmed").or(late)
    }

    fn on_committed(self: Arc<Self>, accepted: &[bool]) {
        let mut state = lock(&self.state);
        state.is_queued = false;
        if accepted != [true] {
            state.flight.iter_mut().for_each(|flight| flight.may_have_landed = flight.is_in_doubt);
            // The marker that the write builds on may have expired, so it is tried on no row, too.
            let first =
                state.flight.as_mut().filter(|_| self.may_have_no_row(self.last_committed()));
            if first.and_then(|flight| flight.write.seen.take()).is_none() {
                let has_rows = state
                    .flight
                    .as_ref()
                    .is_some_and(|flight| !flight.write.changes.required_rows.is_empty());
                state.closed.get_or_insert_with(if has_rows { row_is_gone } else { superseded });
            }
        } else if let Some(flight) = state.flight.take() {
            state.accepted = Some((flight.since, flight.write.row.status));
            // A bird that has written only receipts still has no row of its own.
            if flight.write.row.status == Status::Deleted
                && self.may_have_no_row(self.last_committed())
            {
                self.vanishing.store(flight.number + 1, Ordering::Release);
            }
            if state.next.is_none() {
                state.first_look_up = None;
            }
            self.committed.store(flight.number, Ordering::Release);
        }
        self.advance(state);
    }

    fn requeue(self: Arc<Self>, error: Option<&StoreError>, place: Place) {
        let mut state = lock(&self.state);
        state.is_queued = false;
        if let Some(flight) = &mut state.flight {
            flight.is_in_doubt |=
                error.is_some_and(|error| error.kind() == StoreErrorKind::OutcomeUnknown);
            flight.may_have_landed = flight.is_in_doubt;
        }
        self.advance_to(state, place);
    }

    fn set_apart(self: Arc<Self>, cause: Cause) {
        self.storage.committer.held_up.note(&self.full_id(), cause.clone(), self.now());
        lock(&self.state).is_held_up = true;
        self.requeue(cause.error(), Place::Last(Lane::Apart));
    }

    fn fails_alone(&self, successes: u32) -> bool {
        let mut state = lock(&self.state);
        let before =
            state.flight.as_mut().and_then(|flight| flight.failed_alone.replace(successes));
        before.is_some_and(|before| before != successes)
    }

    fn abandon(self: Arc<Self>) {
        Self::abandon(&self);
    }

    fn lineage(&self) -> Option<Lineage> {
        let state = lock(&self.state);
        let &Self { stamps, rollbacks, .. } = self;
        let (at, status) = state.accepted?;
        let name = self.name.clone();
        let base = self.base.stamp;
        let committed = self.last_committed();
        let is_deleted = status == Status::Deleted;
        Some(Lineage { name, base, stamps, committed, is_deleted, at, rollbacks })
    }
}
