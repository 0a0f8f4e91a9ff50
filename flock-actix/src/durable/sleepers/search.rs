//! The parts of the store's index of `wake_at` that a nest searches for one species.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use flock_proto::SpeciesId;

use crate::delivery::species::Species;
use crate::durable::format::wake_at::Queue;
use crate::durable::jobs::slots::Slots;
use crate::durable::sleepers::pace::{INTERVAL, INTERVAL_FOR_SLOTS, Pace};
use crate::durable::sleepers::share;
use crate::durable::storage::Storage;
use crate::store::DueQuery;

pub(super) const PAGE: usize = 256;

/// Only one of this many polls asks for rows that another build must have written.
const RARELY: u64 = 20;

/// Each search has a pass of its own, so that a backlog of jobs delays no reminder.
pub(super) struct Search {
    pub(super) species: &'static str,
    rows: Rows,
    is_rare: bool,
}

enum Rows {
    /// Those that are due, among the rows in no queue.
    Due,
    DueIn(Queue),
    /// Those whose jobs wait for these slots.
    Ready(Queue, Arc<Slots>),
    /// Those in the queues of types that this build doesn't know, as after a rollback. Once awake, their
    /// birds store these jobs as failing.
    Unknown(RangeInclusive<i64>),
}

impl Search {
    pub(super) fn all_of(species: &Species, storage: &Storage) -> Vec<Self> {
        let search = |rows, is_rare| Self { species: species.name, rows, is_rare };
        let failing = search(Rows::DueIn(Queue::FAILING), species.jobs.is_empty());
        let (mut all, mut known) = (vec![search(Rows::Due, false), failing], Vec::new());
        for kind in &species.jobs {
            let queue = Queue::of_type(kind.message);
            all.push(search(Rows::DueIn(queue), false));
            all.push(search(Rows::Ready(queue, storage.jobs.slots(*kind)), false));
            known.push(queue);
        }
        all.extend(Queue::of_other_types(known).map(|range| search(Rows::Unknown(range), true)));
        all
    }

    /// Whether the poll with this number asks for these rows.
    pub(super) const fn is_in_poll(&self, number: u64) -> bool {
        !self.is_rare || number.is_multiple_of(RARELY)
    }

    /// Whether the nest has a use for more of these rows now.
    pub(super) fn wants_more(&self, pace: &Pace) -> bool {
        match &self.rows {
            Rows::Ready(_, slots) => slots.wants_more() && !pace.storage.jobs.is_leaving(),
            _ => true,
        }
    }

    pub(super) const fn interval(&self) -> Duration {
        if matches!(self.rows, Rows::Ready(..)) { INTERVAL_FOR_SLOTS } else { INTERVAL }
    }

    /// This nest's part of the rows.
    pub(super) fn slots(&self, pace: &Pace) -> Range<u16> {
        let (view, species) = (pace.plane.view(), SpeciesId::of(self.species));
        match self.rows {
            // No bird waits on a drained nest, so it would want more until all are awake on the others.
            Rows::Ready(..) => share::slots_unless_drained(&view, species),
            _ => share::slots(&view, species),
        }
    }

    pub(super) fn first_page(&self, pace: &Pace) -> DueQuery {
        let (species, now) = (self.species, pace.storage.clocks.system_time());
        let slots = self.slots(pace);
        match &self.rows {
            Rows::Due => DueQuery::new(species.into(), slots, now, None, PAGE),
            Rows::DueIn(queue) => Queue::query(species, slots, queue.due_at(now), PAGE),
            Rows::Ready(queue, _) => Queue::query(species, slots, queue.all(), PAGE),
            Rows::Unknown(range) => Queue::query(species, slots, range.clone(), PAGE),
        }
    }
}
