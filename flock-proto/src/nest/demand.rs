//! What this nest remembers about birds that run only while they are needed.
//!
//! - `backups.rs`: records that may have to be restored for their reminders.
//! - `first_call.rs`: calls to free names, and recent stops.
//! - `sleep.rs`: idle birds that have a record but no instance.
//!
//! `birds/first_call.rs` and `birds/sleep.rs` start, wake and remove these birds.

mod backups;
pub(super) mod first_call;
pub(super) mod sleep;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameList;
use crate::nest::demand::backups::Backups;
use crate::nest::demand::sleep::Sleeper;
use crate::{BirdName, FirstCall, Hlc, Time};

/// The calls that may start birds, and the birds that sleep.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Pending calls that may start a bird on demand, each with its expiry time.
    pub(crate) first_calls: NameMap<(FirstCall, Time)>,
    /// The names of recently stopped birds, each with `(timestamp of the stop, expiry time)`.
    stopped: NameMap<(Hlc, Time)>,
    pub(crate) asleep: NameMap<Sleeper>,
    pub(crate) backups: Backups,
    /// True if removing idle birds from the registry was postponed, for example because a nest is
    /// unreachable.
    pub(crate) removals_wait: bool,
    /// The time from which the last partition counts as healed. Until then, idle birds stay in the
    /// registry.
    pub(crate) healed_at: Time,
}

impl Demand {
    /// Whether this bird is asleep here, or a pending call may start it. If so, this nest must
    /// react when the bird's record changes.
    pub(super) fn concerns(&self, name: &BirdName) -> bool {
        self.asleep.contains_key(name) || self.first_calls.contains_key(name)
    }
}

impl Demand {
    /// Expires first calls, backups and stops. Runs once a second.
    pub(super) fn expire(&mut self, now: Time, dirty: &mut NameList) {
        // Some requests to start a bird on demand have expired. Schedule a check of their names, so
        // that the waiting callers get an answer.
        let expired = self.first_calls.iter().filter(|(_, (_, until))| *until <= now);
        dirty.extend(expired.map(|(name, _)| name.clone()));
        self.first_calls.retain(|_, (_, until)| now < *until);
        self.backups.expire(now);
        self.stopped.retain(|_, (_, until)| now < *until);
    }
}
