//! Limits how many birds wake for their reminders at the same time.
//!
//! Many reminders are due at the same instant, such as midnight, and each `hatch` may query the
//! same database. A call wakes its bird without this limit, so it waits behind few hatches.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::{BirdName, SpeciesId, Time};

/// How many birds of one species may be waking.
const AT_ONCE: usize = 64;

/// How long a hatch counts as waking. Hatches that hang or fail must not hold up the rest for ever.
const HATCH_WITHIN: Duration = Duration::from_secs(5);

/// How long the handler that follows the hatch counts. It may need the same database, but may also
/// wait for something else.
const HANDLE_WITHIN: Duration = Duration::from_millis(250);

/// Each species has its own limit, so that one that can't hatch delays no other.
#[derive(Debug, Default)]
pub(super) struct WakeUps(BTreeMap<SpeciesId, Lane>);

#[derive(Debug, Default)]
struct Lane {
    /// The birds that are waking, each with the time until which it counts.
    waking: NameMap<Time>,
    /// The birds that wait for their turn, the first to come in front.
    queue: VecDeque<BirdName>,
    queued: NameSet,
}

impl WakeUps {
    /// Whether this bird may wake now. If not, [`take_turns`](Self::take_turns) returns it later.
    pub(super) fn admit(&mut self, species: SpeciesId, name: &BirdName, now: Time) -> bool {
        let lane = self.0.entry(species).or_default();
        if lane.waking.contains_key(name) || (lane.queue.is_empty() && lane.has_room()) {
            lane.waking.insert(name.clone(), now + HATCH_WITHIN);
            return true;
        }
        if lane.queued.insert(name.clone()) {
            lane.queue.push_back(name.clone());
        }
        false
    }

    /// Notes that the bird has hatched, and handles its reminder.
    pub(super) fn on_fired(&mut self, species: SpeciesId, name: &BirdName, now: Time) {
        if let Some(until) = self.0.get_mut(&species).and_then(|lane| lane.waking.get_mut(name)) {
            *until = (*until).min(now + HANDLE_WITHIN);
        }
    }

    pub(super) fn on_handled(&mut self, species: SpeciesId, name: &BirdName) {
        if let Some(lane) = self.0.get_mut(&species) {
            lane.waking.remove(name);
        }
    }

    /// Returns the queued birds whose turn has come. Each of them must be [admitted](Self::admit)
    /// before the next call of this function, or its slot goes to the next bird. That frees the
    /// slots of birds that were stopped while they were queued.
    pub(super) fn take_turns(
        &mut self,
        now: Time,
        has_instance: impl Fn(&BirdName) -> bool,
    ) -> Vec<BirdName> {
        let mut turns = Vec::new();
        self.0.retain(|_, lane| {
            lane.waking.retain(|name, until| now < *until && has_instance(name));
            while lane.has_room()
                && let Some(name) = lane.queue.pop_front()
            {
                lane.queued.remove(&name);
                lane.waking.insert(name.clone(), now);
                turns.push(name);
            }
            !lane.waking.is_empty()
        });
        turns
    }

    /// When a queued bird may get its turn, at the latest.
    pub(crate) fn deadline(&self, now: Time) -> Time {
        let next = |lane: &Lane| {
            if lane.has_room() { Some(now) } else { lane.waking.values().min().copied() }
        };
        let waiting = self.0.values().filter(|lane| !lane.queue.is_empty());
        waiting.filter_map(next).min().unwrap_or(Time::NEVER)
    }
}

impl Lane {
    pub(crate) fn has_room(&self) -> bool {
        self.waking.len() < AT_ONCE
    }
}

#[cfg(test)]
mod tests {
    use crate::nest::reminders::wake_ups::*;

    const OWL: SpeciesId = SpeciesId::of("owl");
    const NOW: Time = Time::from_micros(1 << 50);

    fn name(number: usize) -> BirdName {
        BirdName::new(&number.to_string()).expect("a name")
    }

    /// Wake-ups with three birds in the queue.
    fn crowded() -> WakeUps {
        let mut wake_ups = WakeUps::default();
        let admitted = (0..AT_ONCE + 3).filter(|n| wake_ups.admit(OWL, &name(*n), NOW));
        assert_eq!(admitted.count(), AT_ONCE);
        wake_ups
    }

    #[test]
    fn a_turn_passes_on_when_a_handler_returns_or_takes_long_or_a_hatch_hangs() {
        let mut wake_ups = crowded();
        wake_ups.on_handled(OWL, &name(0));
        assert_eq!(wake_ups.take_turns(NOW, |_| true), [name(AT_ONCE)]);
        assert!(wake_ups.admit(OWL, &name(AT_ONCE), NOW));
        wake_ups.on_fired(OWL, &name(1), NOW);
        for (after, next) in [(HANDLE_WITHIN, AT_ONCE + 1), (HATCH_WITHIN, AT_ONCE + 2)] {
            assert_eq!(wake_ups.deadline(NOW), NOW + after);
            assert_eq!(wake_ups.take_turns(NOW + after, |_| true), [name(next)]);
            assert!(wake_ups.admit(OWL, &name(next), NOW + after));
        }
        assert_eq!(wake_ups.deadline(NOW), Time::NEVER);
    }

    #[test]
    fn a_bird_that_does_not_use_its_turn_holds_up_no_other() {
        let mut wake_ups = crowded();
        wake_ups.on_handled(OWL, &name(0));
        assert_eq!(wake_ups.take_turns(NOW, |_| true), [name(AT_ONCE)]);
        assert_eq!(wake_ups.deadline(NOW), NOW);
        assert_eq!(wake_ups.take_turns(NOW, |_| true), [name(AT_ONCE + 1)]);
    }

    #[test]
    fn a_crowded_species_delays_no_other() {
        assert!(crowded().admit(SpeciesId::of("wren"), &name(1000), NOW));
    }
}
