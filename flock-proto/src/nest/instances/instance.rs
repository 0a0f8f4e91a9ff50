//! An instance of a bird on this nest.

use crate::nest::instances::lineage::Lineage;
use crate::registry::{Record, StartedBy};
use crate::wire::{InstanceKey, Snapshot};
use crate::{Arguments, BirdName, BirdState, Dot, Fence, Hlc, SpeciesId};

#[derive(Debug)]
pub(crate) struct Instance {
    // The first four fields are copied from the bird's record, because the record may be removed
    // while the bird still runs.
    pub(crate) birth: Dot,
    pub(crate) species: SpeciesId,
    pub(crate) started_by: StartedBy,
    pub(crate) args: Arguments,
    /// The current fencing token. It is raised after a partition if the bird ran on both sides.
    pub(crate) fence: Fence,
    pub(crate) lineage: Lineage,
    pub(crate) phase: InstancePhase,
    /// True if this instance has hatched.
    pub(crate) has_hatched: bool,
    /// True if no earlier instance of this bird has hatched on any nest.
    pub(crate) first: bool,
    /// True if the bird is gone for good, because it was stopped or ended itself. If its name is
    /// started again, that is a different bird.
    pub(crate) has_ended_for_good: bool,
}

impl Instance {
    /// True if the instance is hatching or running, and hasn't been told to end or to move.
    pub(crate) const fn is_alive(&self) -> bool {
        matches!(self.phase, InstancePhase::Hatching | InstancePhase::Running)
    }

    /// True if the bird was started but has never hatched on any nest.
    pub(crate) fn is_unhatched(&self) -> bool {
        !self.has_hatched && self.first
    }

    pub(crate) fn needs(&self) -> crate::Needs<'_> {
        self.args.needs(self.species)
    }

    /// The fencing token with which this instance hatched.
    pub(crate) const fn first_fence(&self) -> Fence {
        self.lineage.own.1
    }

    pub(crate) fn key(&self, name: &BirdName) -> InstanceKey {
        InstanceKey { name: name.clone(), birth: self.birth, fence: self.fence }
    }

    /// The bird's registry record, rebuilt from this instance. Needed if another nest has removed
    /// the record.
    pub(crate) fn record(&self, name: &BirdName) -> Record {
        Record {
            dot: self.birth,
            birth: self.birth,
            hlc: Hlc(0),
            name: name.clone(),
            species: self.species,
            args: self.args.clone(),
            started_by: self.started_by,
            halt: None,
            is_copy: false,
        }
    }

    /// Builds the snapshot of this instance. `number` is the checkpoint's sequence number, or
    /// `None` for the final state of an ended instance.
    pub(crate) fn snapshot(
        &self,
        number: Option<u64>,
        state: Option<BirdState>,
    ) -> Option<Snapshot> {
        let (species, instance) = (self.species, self.lineage.own);
        let past = self.lineage.past().to_vec();
        state.map(|BirdState { bytes, history }| Snapshot {
            species,
            instance,
            number,
            past,
            state: bytes,
            history,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InstancePhase {
    /// The bird was told to hatch, and hasn't reported yet that it did.
    Hatching,
    /// The bird has hatched.
    Running,
    /// The instance was told to end.
    Ending,
    /// The bird was told to stop here and keep its state, so that it can continue on another nest.
    Departing(Suspension),
}

/// The reason for an [`Effect::Depart`](crate::Effect::Depart).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Suspension {
    /// The bird moves to another nest, which doesn't run it until this instance has ended.
    Move,
    /// The bird moves just after a partition, so its new nest may be running it already.
    Heal,
    /// This nest has lost its quorum. Other nests will take the bird over without asking.
    NoQuorum,
    /// This nest leaves, and no other nest can take the bird.
    LastNest,
    /// The bird was stopped while it was moving.
    Stopped,
    /// Another bird won the name while this one was moving.
    LostConflict,
}
