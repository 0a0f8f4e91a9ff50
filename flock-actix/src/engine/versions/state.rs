//! A bird's state as its record stores it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A bird's encoded state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The version that the bird's code passed to `Hatching::state_with`.
    pub(crate) version: u32,
    pub(crate) value: Bytes,
}

impl State {
    /// The version of a snapshot from the time before the species became durable.
    pub(crate) const MIGRATED: u32 = 0;
}
