//! The parts of the store's index of `wake_at` that a nest searches for one species.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use flock_proto::SpeciesId;

use crate::durable::format::wake_at::{Queue, Rows, WAKE_AFTER, WakeAt};
use crate::durable::jobs::slots::Slots;
use crate::durable::jobs::stored::LOOK_AGAIN_AFTER;
use crate::durable::sleepers::pace::{INTERVAL, INTERVAL_FOR_SLOTS, Pace};
use crate::durable::sleepers::share;
use crate::store::DueQuery;

pub(super) const PAGE: usize = 256;

/// The pause between two searches for due rows.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(250);

/// Only one of this many polls asks for rows that another build must have written.
const RARELY: u64 = 20;

/// Each search has a pass of its own, so that a backlog of jobs delays no reminder.
pub(crate) struct Search {
    pub(crate) species: &'static str,
    pub(crate) wanted: Wanted,
    /// Whether only another build can have written such rows.
    pub(crate) is_rare: bool,
}

pub(crate) enum Wanted {
    /// Those in no queue that are due: for a reminder, an outbox, or an attempt whose nest may have died.
    Due,
    DueIn(Queue),
    DueInEach(RangeInclusive<Queue>),
    /// Those that may also wait in other queues, because they are due so soon.
    LookingAgainIn(RangeInclusive<Queue>),
    /// Those whose jobs wait for these slots, as long as the nest has room for them. The queues take turns.
    ForSlots(RangeInclusive<Queue>, Arc<Slots>),
    AllIn(RangeInclusive<Queue>),
}

impl Search {
    pub(super) const fn is_in_poll(&self, number: u64) -> bool {
        !self.is_rare || number.is_multiple_of(RARELY)
    }

    /// Whether the nest has a use for more of these rows now.
    pub(super) fn wants_more(&self, pace: &Pace) -> bool {
        match &self.wanted {
            Wanted::ForSlots(_, slots) => {
                slots.wants_more() && !pace.storage.jobs.leave.has_begun()
            }
            _ => true,
        }
    }

    /// Whether the nest has no use for this row, nor for any after it in its queue.
    pub(super) fn skips_from(&self, row: WakeAt, pace: &Pace) -> bool {
        match (&self.wanted, row.queue) {
            (Wanted::DueInEach(_), _) => row.time > pace.storage.clocks.system_time(),
            (Wanted::LookingAgainIn(_), _) => {
                // A row's time is rounded up, and comes from another clock.
                row.time > pace.storage.clocks.system_time() + LOOK_AGAIN_AFTER + WAKE_AFTER
            }
            (Wanted::ForSlots(..), Some(queue)) => pace.storage.jobs.has_enough_of(queue),
            _ => false,
        }
    }

    pub(super) const fn takes_turns(&self) -> bool {
        matches!(self.wanted, Wanted::ForSlots(..))
    }

    pub(super) const fn interval(&self) -> Duration {
        if self.takes_turns() { INTERVAL_FOR_SLOTS } else { INTERVAL }
    }

    /// This nest's part of the rows.
    pub(super) fn slots(&self, pace: &Pace) -> Range<u16> {
        let view = pace.plane.view();
        let species = SpeciesId::of(self.species);
        match self.wanted {
            // No bird waits on a drained nest, so it would want more until all are awake on the others.
            Wanted::ForSlots(..) => share::slots_unless_drained(&view, species),
            _ => share::slots(&view, species),
        }
    }

    pub(super) fn first_page(&self, pace: &Pace) -> DueQuery {
        self.first_page_at(pace.storage.clocks.system_time(), pace)
    }

    /// The query that the nest would make at this time.
    pub(super) fn first_page_at(&self, now: i64, pace: &Pace) -> DueQuery {
        let rows = match &self.wanted {
            Wanted::Due => Rows::Due(now),
            Wanted::DueIn(queue) => Rows::DueIn(*queue, now),
            Wanted::ForSlots(queues, _)
            | Wanted::DueInEach(queues)
            | Wanted::LookingAgainIn(queues)
            | Wanted::AllIn(queues) => Rows::In(queues.clone()),
        };
        rows.query(self.species, self.slots(pace), PAGE)
    }
}
