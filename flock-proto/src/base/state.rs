//! The state of a bird, and where it is.

use bytes::Bytes;

use crate::NestId;

/// The state of an instance, as the driver and the core exchange it. The core reads neither part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BirdState {
    /// The snapshot, as the bird's code encoded it.
    pub bytes: Bytes,
    /// What the driver knows about the state's origin.
    pub history: Bytes,
}

impl From<Bytes> for BirdState {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, history: Bytes::new() }
    }
}

/// Where a bird's instance is. See [`Nest::locate`](crate::Nest::locate).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// On this nest, and no other instance's state is still to arrive.
    Here,
    /// On that nest, which has yet to hand it over.
    On(NestId),
    /// The bird has no instance until something wakes it.
    Asleep,
    /// This nest can't tell yet.
    Unclear,
}
