//! Queues of rows within the store's index of `wake_at`, beyond all real times.
//!
//! A million jobs may wait for a slot. As due rows, they would be found by every search, and delay all
//! reminders. So such a row is in the queue of its job's type, from which a nest takes only as many as it
//! has room for. Rows whose jobs have failed are in a queue, too, so that they can be listed. Within a
//! queue, rows are ordered by the time at which they must wake in any case.
//!
//! | bits of `wake_at` | content |
//! |---|---|
//! | 62 | 1 |
//! | 60 to 44 | the queue |
//! | 43 to 1 | the time, in milliseconds since 1970 |
//! | 0 | 1 if a job or a reminder has failed |

use std::ops::{Range, RangeInclusive};

use flock_proto::{BirdName, MessageId};

use crate::store::{DueQuery, WakeUp};

const FIRST: i64 = 1 << 62;
const QUEUE_SHIFT: u32 = 44;
const QUEUES: u64 = 1 << 17;
const LAST_MILLISECOND: i64 = (1 << (QUEUE_SHIFT - 1)) - 1;

/// A hundred years, in microseconds.
const FAR: i64 = 36_525 * 86_400 * 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Queue(i64);

impl Queue {
    /// The rows with a job that has failed, unless one of their jobs waits for a slot.
    pub(crate) const FAILING: Self = Self(0);

    /// The values of `wake_at` in all queues.
    pub(crate) const ALL: RangeInclusive<i64> =
        FIRST..=FIRST + (QUEUES.cast_signed() << QUEUE_SHIFT) - 1;

    /// The rows whose oldest job without a slot has this wire name. Two types may share a queue.
    pub(crate) const fn of_type(message: &str) -> Self {
        Self((MessageId::of(message).0 % (QUEUES - 1) + 1).cast_signed())
    }

    /// The values of `wake_at` in the queues of all types but these.
    pub(crate) fn of_other_types(
        mut known: Vec<Self>,
    ) -> impl Iterator<Item = RangeInclusive<i64>> {
        known.push(Self::FAILING);
        known.sort_by_key(|it| it.0);
        let starts: Vec<_> = known.iter().map(|it| it.all().end() + 1).collect();
        let ends = known.into_iter().skip(1).map(|it| it.at(0) - 1).chain([*Self::ALL.end()]);
        starts.into_iter().zip(ends).map(|(start, end)| start..=end).filter(|it| !it.is_empty())
    }

    pub(crate) fn of_row(wake_at: i64) -> Option<Self> {
        Self::ALL.contains(&wake_at).then(|| Self((wake_at - FIRST) >> QUEUE_SHIFT))
    }

    /// The time at which a row must wake, whether it is in a queue or not.
    #[cfg(feature = "http")]
    pub(crate) fn time_of(wake_at: i64) -> i64 {
        Self::of_row(wake_at).map_or(wake_at, |_| (wake_at >> 1 & LAST_MILLISECOND) * 1000)
    }

    /// The `wake_at` of a row that is in no queue.
    pub(crate) fn outside(time: i64) -> i64 {
        if time < FIRST { time } else { i64::MAX }
    }

    /// The time for a row that has nothing due. Such rows are in the order of their arrival.
    pub(crate) const fn without_time(since: i64) -> i64 {
        since.saturating_add(FAR)
    }

    /// The `wake_at` of a row in this queue that must wake at `time`.
    pub(crate) fn wake_at(self, time: i64, is_failing: bool) -> i64 {
        self.at(time.saturating_add(999).max(1000)) | i64::from(is_failing)
    }

    /// The values of `wake_at` in this queue that are due at `time`.
    pub(crate) fn due_at(self, time: i64) -> RangeInclusive<i64> {
        self.at(0)..=self.at(time) | 1
    }

    pub(crate) fn all(self) -> RangeInclusive<i64> {
        self.due_at(i64::MAX)
    }

    /// Selects the rows in a range from this module, whose first value no row has.
    pub(crate) fn query(
        species: &str,
        slots: Range<u16>,
        range: RangeInclusive<i64>,
        limit: usize,
    ) -> DueQuery {
        let after = BirdName::new("-").ok().map(|name| WakeUp { at: *range.start(), name });
        DueQuery::new(species.into(), slots, *range.end(), after, limit)
    }

    fn at(self, time: i64) -> i64 {
        FIRST | self.0 << QUEUE_SHIFT | (time / 1000).clamp(0, LAST_MILLISECOND) << 1
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::format::wake_at::*;

    #[test]
    fn the_queues_of_other_types_are_all_that_are_left() {
        let others: Vec<_> = Queue::of_other_types([5, 2, 3, 3].map(Queue).into()).collect();
        assert_eq!(others, [Queue(1).all(), Queue(4).all(), Queue(6).at(0)..=*Queue::ALL.end()]);
    }

    #[test]
    fn a_row_stays_in_its_queue_at_any_time_and_is_never_due_early() {
        let queue = Queue::of_type("Done<Charge>");
        for time in [i64::MIN, 0, 1_800_000_000_000_001, i64::MAX] {
            assert_eq!(Queue::of_row(queue.wake_at(time, true)), Some(queue));
            assert_eq!(Queue::of_row(Queue::outside(time)), None);
        }
        assert_eq!(Queue::of_row(Queue::outside(FIRST + 1)), None);
        let row = queue.wake_at(5001, true);
        assert!(!queue.due_at(5000).contains(&row) && queue.due_at(6000).contains(&row));
    }
}
