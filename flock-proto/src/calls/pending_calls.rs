//! The table of calls that wait for a reply.

use std::time::Duration;

use crate::bugs::{Bug, planted};
use crate::{CallId, Time};

/// Calls that wait for a reply, each with a deadline.
///
/// A call's id contains its slot in the table and a generation, which changes when the slot is
/// reused. So a late reply can't reach another call that uses the same slot.
#[derive(Debug)]
pub struct Pending<T> {
    slots: Vec<Slot<T>>,
    /// Unused slots. The slot that was freed last is used next.
    free: Vec<u32>,
    /// Slots of new calls. Their timeouts start when [`Pending::expired`] runs next. Some of these
    /// calls may already have ended.
    fresh: Vec<u32>,
    /// A lower bound of the deadlines of the calls that aren't in `fresh`. Before this time,
    /// `expired` needn't scan the table.
    earliest: Time,
}

/// When a call times out.
#[derive(Clone, Copy, Debug)]
pub enum Timeout {
    /// At this deadline.
    At(Time),
    /// After this time, which starts when [`Pending::expired`] runs next. So the caller needn't
    /// read a clock.
    After(Duration),
}

impl From<Duration> for Timeout {
    fn from(within: Duration) -> Self {
        Self::After(within)
    }
}

impl Timeout {
    fn has_passed(self, now: Time) -> bool {
        matches!(self, Self::At(deadline) if deadline <= now)
    }
}

#[derive(Debug)]
struct Slot<T> {
    generation: u32,
    /// Whether the slot is listed in `Pending::fresh`.
    is_fresh: bool,
    call: Option<(Timeout, T)>,
}

impl<T> Default for Pending<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), free: Vec::new(), fresh: Vec::new(), earliest: Time::NEVER }
    }
}

impl<T> Pending<T> {
    /// Adds a call with this timeout.
    #[inline(always)]
    pub fn insert(&mut self, timeout: impl Into<Timeout>, call: T) -> CallId {
        let call = Some((timeout.into(), call));
        if let Some(slot) = self.free.pop()
            && let Some(entry) = self.slots.get_mut(slot as usize)
        {
            entry.call = call;
            if !entry.is_fresh {
                entry.is_fresh = true;
                self.fresh.push(slot);
            }
            return CallId { slot, generation: entry.generation };
        }
        let slot = u32::try_from(self.slots.len()).unwrap_or(u32::MAX);
        // Generations start at 1, so that the default id matches no call. One-way messages use the
        // default id.
        self.slots.push(Slot { generation: 1, is_fresh: true, call });
        self.fresh.push(slot);
        CallId { slot, generation: 1 }
    }

    /// Returns the call with this id, if it still waits for a reply.
    pub fn call_mut(&mut self, id: CallId) -> Option<&mut T> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        if slot.generation != id.generation {
            return None;
        }
        slot.call.as_mut().map(|(_, call)| call)
    }

    /// Returns the time until a call times out, or `None` if the call isn't waiting any more.
    pub fn remaining(&self, id: CallId, now: Time) -> Option<Duration> {
        let slot = self.slots.get(id.slot as usize)?;
        let (due, _) = slot.call.as_ref().filter(|_| slot.generation == id.generation)?;
        Some(match *due {
            Timeout::At(deadline) => deadline.since(now),
            Timeout::After(within) => within,
        })
    }

    /// Removes a call from the table and returns it, if it still waits for a reply.
    #[inline]
    pub fn take(&mut self, id: CallId) -> Option<T> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        if slot.generation != id.generation {
            return None;
        }
        let (_, call) = slot.call.take()?;
        if !planted(Bug::ReusedCallIds) {
            slot.generation = slot.generation.wrapping_add(1).max(1);
        }
        self.free.push(id.slot);
        Some(call)
    }

    /// Removes and returns all calls whose deadline has passed. Also starts the timeouts of new
    /// calls.
    pub fn expired(&mut self, now: Time) -> Vec<T> {
        self.begin_fresh(now);
        if now < self.earliest {
            return Vec::new();
        }
        let due = self.ids(|due, _, _| due.has_passed(now));
        let mut gone: Vec<T> = due.into_iter().filter_map(|id| self.take(id)).collect();
        if planted(Bug::ForgottenCalls) {
            gone.clear();
        }
        self.earliest = self
            .slots
            .iter()
            .filter_map(|slot| match slot.call {
                Some((Timeout::At(deadline), _)) => Some(deadline),
                _ => None,
            })
            .min()
            .unwrap_or(Time::NEVER);
        gone
    }

    /// Starts the timeouts of the calls that were added since the last [`expired`](Self::expired).
    fn begin_fresh(&mut self, now: Time) {
        for slot in self.fresh.drain(..) {
            let Some(entry) = self.slots.get_mut(slot as usize) else { continue };
            entry.is_fresh = false;
            let Some((due, _)) = &mut entry.call else { continue };
            let deadline = match *due {
                Timeout::At(deadline) => deadline,
                Timeout::After(within) => now + within,
            };
            *due = Timeout::At(deadline);
            self.earliest = self.earliest.min(deadline);
        }
    }

    /// Removes and returns all calls for which `which` returns true.
    pub fn take_where(&mut self, mut which: impl FnMut(CallId, &T) -> bool) -> Vec<(CallId, T)> {
        let gone = self.ids(|_, id, call| which(id, call));
        gone.into_iter().filter_map(|id| Some((id, self.take(id)?))).collect()
    }

    fn ids(&self, mut which: impl FnMut(Timeout, CallId, &T) -> bool) -> Vec<CallId> {
        let waiting = (0..).zip(&self.slots).filter_map(|(slot, entry)| {
            let id = CallId { slot, generation: entry.generation };
            let (due, call) = entry.call.as_ref()?;
            which(*due, id, call).then_some(id)
        });
        waiting.collect()
    }

    /// The number of waiting calls.
    pub const fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Whether no call waits for a reply.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use crate::calls::pending_calls::*;

    const fn at(micros: u64) -> Time {
        Time::from_micros(micros)
    }

    const fn micros(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }

    #[test]
    fn a_late_reply_never_ends_another_call_in_the_same_slot() {
        let mut pending = Pending::default();
        let first = pending.insert(micros(9), "first");
        assert_eq!(pending.take(first), Some("first"));
        let second = pending.insert(micros(9), "second");
        assert_eq!(second.slot, first.slot);
        assert_eq!(pending.take(first), None);
        assert_eq!(pending.call_mut(first), None);
        assert!(pending.call_mut(second).is_some());
        assert_eq!(pending.take(second), Some("second"));
        assert!(pending.call_mut(second).is_none());
        assert_eq!(pending.take(second), None);
    }

    #[test]
    fn a_call_with_a_deadline_ends_at_the_first_sweep_after_it() {
        let mut pending = Pending::default();
        pending.insert(Timeout::At(at(10)), 'a');
        assert_eq!(pending.expired(at(9)), []);
        assert_eq!(pending.expired(at(10)), ['a']);
    }

    #[test]
    fn generations_skip_zero_when_they_wrap() {
        let mut pending = Pending::default();
        let id = pending.insert(micros(9), ());
        pending.slots[0].generation = u32::MAX;
        assert_eq!(pending.take(CallId { generation: u32::MAX, ..id }), Some(()));
        assert_eq!(pending.insert(micros(9), ()).generation, 1);
        assert_eq!(pending.take(CallId::default()), None);
    }

    #[test]
    fn a_sweep_removes_only_calls_that_have_timed_out() {
        let mut pending = Pending::default();
        pending.insert(micros(10), 'a');
        let later = pending.insert(micros(20), 'b');
        assert!(pending.expired(at(100)).is_empty());
        assert!(pending.expired(at(109)).is_empty());
        assert_eq!(pending.expired(at(110)), ['a']);
        assert_eq!(pending.len(), 1);
        assert!(pending.call_mut(later).is_some());
        pending.insert(micros(1), 'c');
        assert!(pending.expired(at(111)).is_empty());
        assert_eq!(pending.expired(at(130)).len(), 2);
        assert!(pending.is_empty());
    }

    #[test]
    fn timeouts_start_at_the_next_sweep() {
        let mut pending = Pending::default();
        pending.insert(micros(10), 'a');
        assert!(pending.expired(at(100)).is_empty());
        // Both calls use the same slot, and `expired` doesn't run in between. Still, each has its
        // own timeout.
        let gone = pending.insert(micros(1), 'b');
        assert_eq!(pending.take(gone), Some('b'));
        assert_eq!(pending.insert(micros(10), 'c').slot, gone.slot);
        assert!(pending.expired(at(105)).is_empty());
        assert!(pending.expired(at(109)).is_empty());
        assert_eq!(pending.expired(at(110)), ['a']);
        assert!(pending.expired(at(114)).is_empty());
        assert_eq!(pending.expired(at(115)), ['c']);
        assert!(pending.is_empty());
    }

    #[test]
    fn the_remaining_time_starts_to_shrink_at_the_first_sweep() {
        let mut pending = Pending::default();
        let id = pending.insert(micros(10), ());
        assert_eq!(pending.remaining(id, at(100)), Some(micros(10)));
        assert!(pending.expired(at(105)).is_empty());
        assert_eq!(pending.remaining(id, at(109)), Some(micros(6)));
        assert_eq!(pending.remaining(id, at(200)), Some(micros(0)));
        assert_eq!(pending.take(id), Some(()));
        assert_eq!(pending.remaining(id, at(109)), None);
    }

    #[test]
    fn freed_slots_are_used_again() {
        let mut pending = Pending::default();
        for _ in 0..1000 {
            let ids: Vec<_> = (0..3).map(|n| pending.insert(Duration::MAX, n)).collect();
            for id in ids {
                pending.take(id);
            }
        }
        assert_eq!(pending.slots.len(), 3);
        assert_eq!(pending.fresh.len(), 3);
        assert!(pending.expired(at(9)).is_empty());
        assert!(pending.fresh.is_empty());
    }
}
