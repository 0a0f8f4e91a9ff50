//! The parts of the store's index of `wake_at` that a nest searches for one species.

use std::ops::RangeInclusive;
use std::sync::Arc;

use flock_proto::SpeciesId;

use crate::delivery::species::Species;
use crate::durable::jobs::queue::Queue;
use crate::durable::jobs::slots::Slots;
use crate::durable::storage::{Operation, Storage};
use crate::sleepers::pace::Pace;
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
    /// Those in a queue whose type this build doesn't know. Their birds report that, and leave it.
    All(Queue),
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

    /// Finds the queues with rows that [`Self::all_of`] leaves out, as after a rollback. Returns `None` if
    /// the store fails.
    pub(super) async fn others_of(species: &Species, pace: &Pace) -> Option<Vec<Self>> {
        let (mut found, mut rest) = (Vec::new(), Queue::ALL);
        loop {
            let query = DueQuery { limit: 1, ..first_page(pace, species.name, rest.clone()) };
            let page = pace.storage.run(Operation::Read, |store, flock| store.due(flock, &query));
            let Some(queue) = page.await.ok()?.first().and_then(|it| Queue::of_row(it.at)) else {
                return Some(found);
            };
            let is_known =
                |queue| species.jobs.iter().any(|it| Queue::of_type(it.message) == queue);
            let rows = match queue {
                Queue::FAILING => species.jobs.is_empty().then_some(Rows::DueIn(queue)),
                _ => (!is_known(queue)).then_some(Rows::All(queue)),
            };
            found.extend(rows.map(|rows| Self { species: species.name, rows }));
            rest = queue.all().end() + 1..=*Queue::ALL.end();
        }
    }

    /// Whether the nest has a use for more of these rows now.
    pub(super) fn wants_more(&self, pace: &Pace) -> bool {
        match &self.rows {
            Rows::Ready(_, slots) => slots.wants_more() && !pace.storage.jobs.is_leaving(),
            _ => true,
        }
    }

    pub(super) fn first_page(&self, pace: &Pace) -> DueQuery {
        let now = pace.storage.system_time();
        let range = match self.rows {
            Rows::Due => {
                return DueQuery { after: None, ..first_page(pace, self.species, 0..=now) };
            }
            Rows::DueIn(queue) => queue.due_at(now),
            Rows::Ready(queue, _) | Rows::All(queue) => queue.all(),
        };
        first_page(pace, self.species, range)
    }
}

fn first_page(pace: &Pace, species: &str, range: RangeInclusive<i64>) -> DueQuery {
    let slots = share::slots(&pace.plane.view(), SpeciesId::of(species));
    Queue::query(species, slots, range, PAGE)
}
