//! Which nest runs which bird, and how birds move.
//!
//! - `owners.rs`: which nest owns a name.
//! - `bird_lifecycle.rs`: the next step for one name: hatching and ending instances.
//! - `durable_records.rs`: keeping durable birds on nests that have a store for them.
//! - `registry_changes.rs`: reactions to changes of a bird's registry record.
//! - `redirects.rs`: where calls for a name go.
//! - `hand_over.rs`: moving a bird to the nest that owns its name.
//! - `suspension.rs`: why an instance departs, and whether it may take its time.
//! - `in_transit.rs`: the state and other data of a bird while it moves.
//! - `rebalance.rs`: when a new nest begins to take over birds, and the rate limit of moves.
//! - `move_log.rs`: the reasons and durations of moves.
//! - `move_plan.rs`: predicting which birds a change would move.
//! - `conflicts.rs`: which of two instances of one name stays, after a partition (split brain).
//! - `fencing.rs`: raising a bird's fencing token after it had two instances.

mod bird_lifecycle;
mod conflicts;
mod durable_records;
mod ended_instances;
mod execution;
mod hand_over;
mod owners;
mod recovery;
mod redirects;
mod registry_changes;
mod remote_ops;
mod seals;
mod starts;
mod stops;
mod suspension;
mod two_step_stop;
mod view_changes;

use crate::collections::name_map::NameMap;
use crate::collections::name_sets::NameSet;
use crate::{BirdName, NestId, Time};

/// The birds on this nest, and those that move to or from it.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// Names that this nest owns, but whose birds it may not hatch or stop yet. They are checked
    /// again later.
    pub(crate) on_hold: NameSet,
    awaited_acks: durable_records::AwaitedAcks,
    /// Birds that this nest owns but can't run.
    pub(super) unplaced: NameSet,
    /// Whether anybody listens to start and hatch events. If not, these events aren't created.
    pub(super) audience: bool,
    /// Names that have received calls although the bird doesn't run here. `Some(peer)` means that
    /// the calls are forwarded: this nest owns the name, but `peer` still runs the bird.
    pub(crate) callers: NameMap<Option<NestId>>,
    /// Until this time, local birds may have a second instance from the last partition.
    pub(crate) duplicates_until: Time,
}

impl Ownership {
    /// Whether this name has calls that are waiting for a route or being forwarded to the bird's
    /// old nest.
    pub(super) fn has_callers(&self, name: &BirdName) -> bool {
        self.callers.contains_key(name)
    }

    pub(super) fn add_callers(&mut self, name: &BirdName) {
        self.callers.insert(name.clone(), None);
    }
}
