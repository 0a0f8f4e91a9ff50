//! Birds that run only while they are needed.
//!
//! - `first_call.rs`: a call to a free name starts a bird.
//! - `sleep.rs`: idle birds end, and hatch again when they are needed.
//! - `reminder_map.rs`: the replicated map of reminders.
//! - `reminder_digests.rs`: the digests of that map.
//! - `reminder_pages.rs`: which entries fit into one frame.
//! - `reminder_sync.rs`: replication of the map.
//! - `reminders.rs`: setting, firing and deleting reminders.
//! - `wake_ups.rs`: how many birds wake for their reminders at the same time.

pub(super) mod first_call;
mod sleep;

use crate::collections::name_map::NameMap;
use crate::nest::Nest;
use crate::{BirdName, FirstCall, Hlc, Time};

/// The state for birds on demand, sleeping birds and reminders.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Pending calls that may start a bird on demand, each with its expiry time.
    first_calls: NameMap<(FirstCall, Time)>,
    /// The names of recently stopped birds, each with `(timestamp of the stop, expiry time)`.
    stopped: NameMap<(Hlc, Time)>,
    asleep: NameMap<sleep::Sleeper>,
    /// True if removing idle birds from the registry was postponed, for example because a nest is
    /// unreachable.
    removals_wait: bool,
    /// The time from which the last partition counts as healed. Until then, idle birds stay in the
    /// registry.
    healed_at: Time,
}

impl Demand {
    /// Whether this bird is asleep here, or a pending call may start it. If so, this nest must
    /// react when the bird's record changes.
    pub(super) fn concerns(&self, name: &BirdName) -> bool {
        self.asleep.contains_key(name) || self.first_calls.contains_key(name)
    }
}

impl Nest {
    /// Expires entries, and repeats messages that may have been lost. Runs once a second.
    pub(super) fn maintain_demand(&mut self) {
        let now = self.io.now();
        // Some requests to start a bird on demand have expired. Schedule a check of their names, so
        // that the waiting callers get an answer.
        let expired = self.demand.first_calls.iter().filter(|(_, (_, until))| *until <= now);
        self.dirty.extend(expired.map(|(name, _)| name.clone()));
        self.demand.first_calls.retain(|_, (_, until)| now < *until);
        self.demand.stopped.retain(|_, (_, until)| now < *until);
        self.merges.forget_merged(self.io.now());
        self.maintain_sleepers();
        self.reminders.maintain_reminders(&mut self.io, &self.replication);
    }
}
