//! Snapshots of birds' states: checkpoints, and the final states of ended instances.
//!
//! - `lineage.rs`: which snapshots an instance has already restored or merged.
//! - `merge.rs`: which states an instance restores or merges.
//! - `checkpoint_sender.rs`: copies of this nest's birds on other nests.
//! - `checkpoint_store.rs`: copies of other nests' birds on this one.

mod checkpoint_sender;
mod checkpoint_store;
mod merge;

use crate::collections::name_map::NameMap;
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::checkpoint_store::Copies;
use crate::nest::snapshots::merge::Leftover;

/// The bird snapshots stored on this nest, and the replication status of local birds' checkpoints.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// States of instances that ended, for the next instance of each name.
    leftovers: NameMap<Vec<Leftover>>,
    standby: Standby,
    copies: Copies,
}

impl Snapshots {
    /// Whether this nest stores a snapshot for this bird: a checkpoint, or the final state of an
    /// ended instance.
    pub(super) fn has_state_of(&self, name: &crate::BirdName) -> bool {
        self.leftovers.contains_key(name) || self.copies.contains(name)
    }
}
