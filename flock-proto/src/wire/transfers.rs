//! The frames that carry large states in parts.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::BirdName;
use crate::wire::walk::without_preallocation;
use crate::wire::{Frame, Snapshot};

/// The body of [`Frame::TransferPart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferPart {
    /// The number of the transfer. A sender's later transfers have greater numbers.
    pub transfer: u64,
    /// How many bytes of the transfer precede this part.
    pub offset: usize,
    /// Some bytes of one state.
    pub bytes: Bytes,
}

/// The body of [`Frame::TransferAck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferAck {
    /// The number of the transfer.
    pub transfer: u64,
    /// How many of its bytes the sender of this frame has.
    pub received: usize,
}

/// The body of [`Frame::TransferEnd`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferEnd {
    /// The number of the transfer.
    pub transfer: u64,
    /// The size of each state, in the order in which `frame` has them.
    #[serde(deserialize_with = "without_preallocation")]
    pub sizes: Vec<usize>,
    /// The encoded frame, in which all states are empty.
    pub frame: Bytes,
}

impl Frame {
    /// The bird whose states a frame of this kind can carry.
    pub(crate) const fn bird(&self) -> Option<&BirdName> {
        match self {
            Self::Depart(depart) => Some(&depart.instance.name),
            Self::Checkpoint(checkpoint) => Some(&checkpoint.instance.name),
            Self::Ended(ended) => Some(&ended.name),
            _ => None,
        }
    }

    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        let (first, others) = match self {
            Self::Depart(depart) => (depart.carried.snapshot.as_ref(), &depart.carried.others[..]),
            Self::Checkpoint(checkpoint) => (Some(&checkpoint.snapshot), &[][..]),
            Self::Ended(ended) => (ended.left.as_ref(), &[][..]),
            _ => (None, &[][..]),
        };
        first.into_iter().chain(others)
    }

    pub(crate) fn snapshots_mut(&mut self) -> impl Iterator<Item = &mut Snapshot> {
        let (first, others) = match self {
            Self::Depart(depart) => {
                (depart.carried.snapshot.as_mut(), &mut depart.carried.others[..])
            }
            Self::Checkpoint(checkpoint) => (Some(&mut checkpoint.snapshot), &mut [][..]),
            Self::Ended(ended) => (ended.left.as_mut(), &mut [][..]),
            _ => (None, &mut [][..]),
        };
        first.into_iter().chain(others)
    }

    /// The total size of the states in this frame, in bytes.
    pub(crate) fn state_bytes(&self) -> usize {
        self.snapshots().map(|snapshot| snapshot.state.len()).sum()
    }
}
