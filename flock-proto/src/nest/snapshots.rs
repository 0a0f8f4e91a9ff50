//! Birds' states outside of running instances: states of instances that ended, and checkpoints.
//!
//! - `lineage.rs`: which snapshots an instance has already restored or merged.
//! - `merge.rs`: which states an instance restores or merges.
//! - `checkpoint_sender.rs`: copies of this nest's birds on other nests.
//! - `checkpoint_store.rs`: copies of other nests' birds on this one.

pub(crate) mod checkpoint_sender;
pub(crate) mod checkpoint_store;
pub(crate) mod lineage;
pub(crate) mod merge;

use crate::collections::name_map::NameMap;
use crate::nest::snapshots::checkpoint_sender::Standby;
use crate::nest::snapshots::checkpoint_store::Copies;
use crate::nest::snapshots::merge::Leftover;

/// The states of birds that this nest stores, and what it knows about the copies of its own birds
/// on other nests.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// States of instances that ended, for the next instance of each name.
    leftovers: NameMap<Vec<Leftover>>,
    standby: Standby,
    copies: Copies,
}

impl Snapshots {
    /// Whether a checkpoint or the state of an ended instance waits for this bird.
    pub(crate) fn has_state_of(&self, name: &crate::BirdName) -> bool {
        self.leftovers.contains_key(name) || self.copies.contains(name)
    }
}
