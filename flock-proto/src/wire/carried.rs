//! Snapshots of birds' states, as sent to other nests in hand-overs and checkpoints.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};

use crate::wire::walk::without_preallocation;
use crate::{BirdName, BirdState, Fence, NestId, SpeciesId};

/// Identifies one instance of a bird by the nest on which it hatched and its first fencing token.
/// The fencing token alone isn't unique, because the two sides of a partition may assign the same
/// fencing token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct InstanceId(pub NestId, pub Fence);

/// Identifies a snapshot by its instance and checkpoint number. The number is `None` for the
/// instance's final state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotId(pub InstanceId, pub Option<u64>);

impl SnapshotId {
    /// Whether both states belong to the same instance, and `other` is no newer than `self`.
    pub fn covers(&self, other: &Self) -> bool {
        self.0 == other.0 && self.reach() >= other.reach()
    }

    /// Returns a number that orders the states of one instance. The final state has the greatest
    /// number.
    pub fn reach(&self) -> u64 {
        self.1.unwrap_or(u64::MAX)
    }
}

/// The state of one instance, captured when it ended or at a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The species whose code can read the state.
    pub species: SpeciesId,
    /// The instance that had this state.
    pub instance: InstanceId,
    /// The sequence number of the checkpoint; `None` for the final state of an instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Identifies the snapshots that were restored or merged into this state. Merging one of them
    /// again would count its content twice. The list has one entry per earlier instance, oldest
    /// first, and holds at most [`Snapshot::PAST`] entries.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "without_preallocation"
    )]
    pub past: Vec<SnapshotId>,
    /// The state as the bird's code encoded it.
    pub state: Bytes,
    /// See [`BirdState::history`]. One of more than [`Snapshot::HISTORY_BYTES`] is read as empty.
    #[serde(default, skip_serializing_if = "Bytes::is_empty", deserialize_with = "short_history")]
    pub history: Bytes,
}

/// Reads an oversized history as empty. No other limit bounds its memory: those on checkpoints count only `state`.
fn short_history<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    let history = Bytes::deserialize(from)?;
    Ok(if history.len() <= Snapshot::HISTORY_BYTES { history } else { Bytes::new() })
}

impl Snapshot {
    /// The maximum length of `past`. Each move of the bird adds an entry, and a full list drops its
    /// oldest entry. So after `PAST` more moves, an old snapshot is no longer recognised as a
    /// duplicate.
    pub const PAST: usize = 32;

    /// The maximum size of `history`.
    pub const HISTORY_BYTES: usize = 1024;

    pub(crate) fn to_state(&self) -> BirdState {
        BirdState { bytes: self.state.clone(), history: self.history.clone() }
    }

    /// The identifier of this state.
    pub const fn id(&self) -> SnapshotId {
        SnapshotId(self.instance, self.number)
    }

    /// Whether this snapshot already includes the state that `snapshot_id` identifies. If so, merging
    /// that state would count it twice.
    pub fn has(&self, snapshot_id: &SnapshotId) -> bool {
        self.past.iter().chain([&self.id()]).any(|known| known.covers(snapshot_id))
    }
}

/// The body of [`Frame::Saved`](super::Frame::Saved).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// The bird that went idle.
    pub name: BirdName,
    /// Identifies the states that are part of what the bird has saved.
    #[serde(deserialize_with = "without_preallocation")]
    pub past: Vec<SnapshotId>,
    /// How much longer a nest may send one of these states.
    pub remaining: Duration,
}

/// The snapshots that are sent with a bird when it moves to another nest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarriedSnapshots {
    /// The state from which the bird continues. `None` if the bird hatches without a state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Snapshot>,
    /// States of other instances of the bird that are still to be merged.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "without_preallocation"
    )]
    pub others: Vec<Snapshot>,
    /// Whether another nest should always hold a checkpoint of the bird.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// Whether `snapshot` is a checkpoint rather than a final state. A checkpoint is used when the
    /// bird's nest was declared dead. The old instance may have kept running after the checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copy: bool,
}

impl CarriedSnapshots {
    /// Whether all fields have their default values, so that a frame can omit them.
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }

    /// The total size of all states, in bytes.
    pub fn size(&self) -> usize {
        self.snapshot.iter().chain(&self.others).map(|snapshot| snapshot.state.len()).sum()
    }

    /// Whether a bird whose nest is gone should continue from `other`, and only merge this state.
    ///
    /// That is so if this state is the backup of a hand-over, and doesn't include the checkpoint
    /// `other`. The bird then had two instances, and the one that was handed over is the one that
    /// didn't survive. Fencing tokens can't decide this, because the checkpoint may predate the
    /// last increase of the survivor's token.
    pub(crate) fn yields_to(&self, other: &Snapshot) -> bool {
        let gave_way = |state: &Snapshot| state.number.is_none() && !state.has(&other.id());
        self.copy && other.number.is_some() && self.snapshot.as_ref().is_some_and(gave_way)
    }

    /// Drops each state that another one includes, because merging both would count it twice. If
    /// that is `snapshot`, the bird continues from the state that includes it.
    pub(crate) fn drop_included(&mut self) {
        for state in std::mem::take(&mut self.others) {
            if self.snapshot.iter().chain(&self.others).any(|kept| kept.has(&state.id())) {
                continue;
            }
            self.others.retain(|kept| !state.has(&kept.id()));
            match &mut self.snapshot {
                Some(kept) if state.has(&kept.id()) => *kept = state,
                _ => self.others.push(state),
            }
        }
    }

    /// Returns all states, for merging into an instance that already has its own state.
    pub fn into_all(self) -> impl Iterator<Item = Snapshot> {
        self.snapshot.into_iter().chain(self.others)
    }
}

#[cfg(test)]
mod tests {
    use crate::wire::carried::*;

    #[test]
    fn only_an_empty_value_is_left_out_of_a_frame() {
        let nothing = CarriedSnapshots::default();
        assert!(nothing.is_nothing());
        assert!(!CarriedSnapshots { standby: true, ..nothing.clone() }.is_nothing());
        assert!(!CarriedSnapshots { copy: true, ..nothing }.is_nothing());
    }
}
