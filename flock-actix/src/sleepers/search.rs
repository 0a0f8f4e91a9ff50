//! The parts of the store's index of `wake_at` that a nest searches for one species.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::SpeciesId;

use crate::delivery::species::Species;
use crate::durable::jobs::queue::Queue;
use crate::durable::jobs::slots::Slots;
use crate::durable::storage::Storage;
use crate::sleepers::pace::{INTERVAL, INTERVAL_FOR_SLOTS, Pace};
use crate::sleepers::share;
use crate::store::DueQuery;

pub(super) const PAGE: usize = 256;

/// Each search has a pass of its own, so that a backlog of jobs delays no reminder.
pub(super) struct Search {
    pub(super) species: &'static str,
    rows: Rows,
}

enum Rows {
    /// Those that are due, among the rows in no queue.
    Due,
    DueIn(Queue),
    /// Those whose jobs wait for these slots.
    Ready(Queue, Arc<Slots>),
}

impl Search {
    pub(super) fn all_of(species: &Species, storage: &Storage) -> Vec<Self> {
        let mut all = vec![Rows::Due];
        all.extend((!species.jobs.is_empty()).then_some(Rows::DueIn(Queue::FAILING)));
        for kind in &species.jobs {
            let queue = Queue::of_type(kind.message);
            all.extend([Rows::DueIn(queue), Rows::Ready(queue, storage.jobs.slots(*kind))]);
        }
        all.into_iter().map(|rows| Self { species: species.name, rows }).collect()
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

    pub(super) fn first_page(&self, pace: &Pace) -> DueQuery {
        let (species, now) = (self.species, pace.storage.system_time());
        let slots = share::slots(&pace.plane.view(), SpeciesId::of(species));
        match self.rows {
            Rows::Due => DueQuery::new(species.into(), slots, now, None, PAGE),
            Rows::DueIn(queue) => Queue::query(species, slots, queue.due_at(now), PAGE),
            Rows::Ready(queue, _) => Queue::query(species, slots, queue.all(), PAGE),
        }
    }
}
