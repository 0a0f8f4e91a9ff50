//! The event queue. Events are ordered by time, and then by the order in which they were scheduled.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use slab::Slab;

use crate::Time;
use crate::sim::host::Later;
use crate::sim::net::LinkId;

/// A scheduled event.
#[derive(Debug)]
pub(super) enum QueuedEvent {
    /// A timer event that a host's nest requested.
    Timer {
        host: usize,
        /// The boot number of the host when the event was scheduled. If the host has booted again
        /// since then, the event is ignored.
        boot: u32,
    },
    /// A frame arrives at one end of a link.
    Arrival { link: LinkId, side: usize },
    /// A delayed action of a host. Ignored if the host has booted again since the action was
    /// scheduled.
    Later { host: usize, boot: u32, what: Later },
}

/// All scheduled events.
#[derive(Debug, Default)]
pub(super) struct Queue {
    near: Wheel,
    /// Events that are too far in the future for the timer wheel `near`.
    far: BinaryHeap<Reverse<(Time, u64, PackedEvent)>>,
    /// The data of `Later` events, stored separately so that the heap and the wheel move only small
    /// entries.
    later: Slab<(usize, u32, Later)>,
    planned: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PackedEvent {
    Timer(u32, u32),
    Arrival(u32, u8),
    Later(u32),
}

impl Queue {
    pub(super) fn plan(&mut self, at: Time, what: QueuedEvent) {
        self.planned += 1;
        let packed = match what {
            QueuedEvent::Timer { host, boot } => PackedEvent::Timer(host as u32, boot),
            QueuedEvent::Arrival { link, side } => PackedEvent::Arrival(link.0, side as u8),
            QueuedEvent::Later { host, boot, what } => {
                PackedEvent::Later(self.later.insert((host, boot, what)) as u32)
            }
        };
        if !self.near.plan(at, self.planned, packed) {
            self.far.push(Reverse((at, self.planned, packed)));
        }
    }

    /// Returns the time of the next event, and whether the event is in the wheel.
    fn next(&self) -> Option<(Time, bool)> {
        let far = self.far.peek().map(|Reverse((at, planned, _))| (*at, *planned, false));
        let near = self.near.next().map(|(at, planned)| (at, planned, true));
        let next = far.into_iter().chain(near).min();
        next.map(|(at, _, near)| (at, near))
    }

    pub(super) fn next_at(&self) -> Option<Time> {
        self.next().map(|(at, _)| at)
    }

    pub(super) fn pop(&mut self) -> Option<(Time, QueuedEvent)> {
        let (at, near) = self.next()?;
        let packed = if near {
            self.near.take(at)?
        } else {
            let Reverse((.., packed)) = self.far.pop()?;
            packed
        };
        self.near.turn(at);
        let what = match packed {
            PackedEvent::Timer(host, boot) => QueuedEvent::Timer { host: host as usize, boot },
            PackedEvent::Arrival(link, side) => {
                QueuedEvent::Arrival { link: LinkId(link), side: side.into() }
            }
            PackedEvent::Later(packed) => {
                let (host, boot, what) = self.later.try_remove(packed as usize)?;
                QueuedEvent::Later { host, boot, what }
            }
        };
        Some((at, what))
    }
}

/// A timer wheel, with a list of events for each of the next 4,096 microseconds. Most events are
/// due that soon, and for them the wheel is faster than a binary heap.
#[derive(Debug)]
struct Wheel {
    /// The start of the time span that the lists cover. No event in the wheel is earlier.
    from: Time,
    /// The first and the last event of each list, with one list per microsecond. An entry is valid
    /// only if the matching bit in `full` is set.
    lists: Vec<(u32, u32)>,
    /// A bit for each list that isn't empty.
    full: [u64; SPAN / 64],
    entries: Slab<WheelEntry>,
}

#[derive(Debug)]
struct WheelEntry {
    planned: u64,
    packed: PackedEvent,
    /// The next event in the same list.
    next: u32,
}

/// How many microseconds the wheel covers. Most frames arrive within this time.
const SPAN: usize = 4096;

impl Default for Wheel {
    fn default() -> Self {
        let (lists, entries) = (vec![(0, 0); SPAN], Slab::new());
        Self { from: Time::default(), lists, full: [0; SPAN / 64], entries }
    }
}

impl Wheel {
    const fn list(at: Time) -> usize {
        at.as_micros() as usize % SPAN
    }

    /// Adds an event. Returns `false` if its time lies outside the wheel's span.
    fn plan(&mut self, at: Time, planned: u64, packed: PackedEvent) -> bool {
        let ahead = at.as_micros().checked_sub(self.from.as_micros());
        if ahead.is_none_or(|ahead| ahead >= SPAN as u64) {
            return false;
        }
        let list = Self::list(at);
        let new = self.entries.insert(WheelEntry { planned, packed, next: 0 }) as u32;
        let bit = 1 << (list % 64);
        let (first, last) = &mut self.lists[list];
        if self.full[list / 64] & bit == 0 {
            self.full[list / 64] |= bit;
            *first = new;
        } else {
            self.entries[*last as usize].next = new;
        }
        *last = new;
        true
    }

    /// Returns the time of the next event in the wheel, and the number that orders events with the
    /// same time.
    fn next(&self) -> Option<(Time, u64)> {
        if self.entries.is_empty() {
            return None;
        }
        let start = Self::list(self.from);
        let (word, bit) = (start / 64, start % 64);
        // Find the first set bit in `full`, beginning at `start` and wrapping around. The word that
        // contains `start` is visited twice: first for the bits from `start` on, and last for the
        // bits before it.
        let words = (0..=self.full.len()).map(|i| {
            let at = (word + i) % self.full.len();
            let seen = match i {
                0 => self.full[at] & (u64::MAX << bit),
                _ => self.full[at],
            };
            (at, seen)
        });
        let (at, seen) = words.into_iter().find(|(_, seen)| *seen != 0)?;
        let list = at * 64 + seen.trailing_zeros() as usize;
        let ahead = (list + SPAN - start) % SPAN;
        let entry = self.entries.get(self.lists[list].0 as usize)?;
        Some((Time::from_micros(self.from.as_micros() + ahead as u64), entry.planned))
    }

    /// Removes the first event that is scheduled for this time.
    fn take(&mut self, at: Time) -> Option<PackedEvent> {
        let list = Self::list(at);
        let (first, last) = self.lists[list];
        let entry = self.entries.try_remove(first as usize)?;
        if first == last {
            self.full[list / 64] &= !(1 << (list % 64));
        } else {
            self.lists[list].0 = entry.next;
        }
        Some(entry.packed)
    }

    /// Moves the start of the wheel's span forward. All earlier events must have been removed.
    fn turn(&mut self, to: Time) {
        self.from = self.from.max(to);
    }
}

#[cfg(test)]
mod tests {
    use crate::Rng;
    use crate::sim::queue::*;

    #[test]
    fn events_are_ordered_by_time_and_then_by_scheduling() {
        let mut rng = Rng::new(11);
        let (mut queue, mut plain) = (Queue::default(), Vec::new());
        let (mut now, mut popped) = (1_700_000_000_000_000, 0);
        for number in 0..50_000_u32 {
            let ahead = [0, rng.below(40), rng.below(2_000), rng.below(100_000)];
            let at = Time::from_micros(now + ahead[rng.below(4) as usize]);
            let what = QueuedEvent::Arrival { link: LinkId(number), side: 1 };
            queue.plan(at, what);
            plain.push((at, number));
            // Let the queue fill up and drain in turns.
            let busy = number % 10_000 < 6_000;
            while !busy && !plain.is_empty() || rng.one_in(3) {
                let first = plain.iter().min().copied();
                assert_eq!(queue.next_at(), first.map(|(at, _)| at));
                let found = queue.pop();
                let Some((at, QueuedEvent::Arrival { link, .. })) = found else {
                    assert!(found.is_none() && first.is_none(), "{found:?} {first:?}");
                    break;
                };
                assert_eq!(Some((at, link.0)), first);
                plain.retain(|entry| Some(*entry) != first);
                (now, popped) = (now.max(at.as_micros()), popped + 1);
                if !busy && rng.one_in(3) {
                    break;
                }
            }
        }
        assert!(popped > 20_000, "{popped}");
    }
}
