//! Records which snapshots an instance has restored or merged, so that none is merged twice.

use crate::wire::{CarriedSnapshots, InstanceId, Snapshot, SnapshotId};

/// Identifies an instance, and lists the snapshots that it has restored or merged.
#[derive(Debug)]
pub(crate) struct Lineage {
    /// The id of the instance itself. It stays the same if the nest gets a new incarnation.
    pub(crate) own: InstanceId,
    /// The snapshots inherited from other instances of the bird. Usually `None`, because most birds
    /// have had no earlier instance.
    inherited: Option<Box<Inherited>>,
}

/// The snapshots that an instance has inherited from other instances of its bird.
#[derive(Debug, Default)]
struct Inherited {
    /// Identifies the snapshots that were restored or merged into this instance's state.
    past: Vec<SnapshotId>,
    /// The snapshots that this instance will restore or merge when it hatches. They are kept until
    /// then, in case the bird has to move first.
    hatch_states: CarriedSnapshots,
    /// Snapshots that were passed to the driver, and that the instance hasn't received yet. The
    /// oldest comes first.
    queued: Vec<Snapshot>,
}

impl Lineage {
    pub(crate) const fn new(own: InstanceId) -> Self {
        Self { own, inherited: None }
    }

    pub(crate) fn past(&self) -> &[SnapshotId] {
        self.inherited.as_deref().map_or(&[], |inherited| &inherited.past)
    }

    /// The snapshots that this instance will restore or merge when it hatches. Empty afterwards.
    pub(crate) fn hatch_states(&mut self) -> &mut CarriedSnapshots {
        &mut self.inherited.get_or_insert_default().hatch_states
    }

    /// Remembers a snapshot until the instance has received it.
    pub(crate) fn queue(&mut self, snapshot: Snapshot) {
        self.inherited.get_or_insert_default().queued.push(snapshot);
    }

    /// Removes and returns the oldest snapshot that the instance hasn't received yet.
    pub(crate) fn dequeue(&mut self) -> Option<Snapshot> {
        let queued = &mut self.inherited.as_mut()?.queued;
        (!queued.is_empty()).then(|| queued.remove(0))
    }

    #[cfg(feature = "sim")]
    pub(crate) fn to_hatch_from(&self) -> Option<&CarriedSnapshots> {
        self.inherited.as_deref().map(|inherited| &inherited.hatch_states)
    }

    /// Drops the snapshots that were kept for hatching, once the instance has hatched.
    pub(crate) fn forget_hatch_states(&mut self) {
        if let Some(inherited) = &mut self.inherited {
            inherited.hatch_states = CarriedSnapshots::default();
        }
        self.inherited.take_if(|inherited| inherited.past.is_empty());
    }

    /// Whether this instance's state already includes `snapshot`, or a later snapshot from the same
    /// source instance.
    pub(crate) fn has(&self, snapshot: &Snapshot) -> bool {
        let snapshot_id = snapshot.id();
        let covers = |known: &SnapshotId| known.covers(&snapshot_id);
        snapshot.instance == self.own || self.past().iter().any(covers)
    }

    /// Records that this instance has restored or merged `snapshot`.
    pub(crate) fn take_in(&mut self, snapshot: &Snapshot) {
        let all = &mut self.inherited.get_or_insert_default().past;
        // Keep one entry per source instance, for its newest snapshot. Move that entry to the end,
        // because entries are evicted from the front.
        for snapshot_id in snapshot.past.iter().copied().chain([snapshot.id()]) {
            let at = all.iter().position(|known| known.0 == snapshot_id.0);
            let known = at.map(|at| all.remove(at)).filter(|known| known.covers(&snapshot_id));
            all.push(known.unwrap_or(snapshot_id));
        }
        all.drain(..all.len().saturating_sub(Snapshot::PAST));
    }
}
