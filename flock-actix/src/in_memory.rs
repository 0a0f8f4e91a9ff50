//! For birds without a store: state that moves, checkpoints on another nest, news of lost state, and fencing tokens.

pub use flock_proto::Fence;

pub use crate::api::losses::Losses;
pub use crate::base::error::CheckpointError;
pub use crate::cluster::delivery::epoch::Loss;
pub use crate::engine::bird::{Checkpoints, FenceHandle, Migrate, SnapshotError, Standby};

/// Implements [`Migrate`](trait@Migrate) with the whole actor as its snapshot. The actor must implement `Clone`,
/// `Serialize` and `Deserialize`, and its species needs the word `migrates`.
///
/// A field with `#[serde(skip)]` has its default after a move. Implement the trait by hand to rebuild such a field, to
/// merge states, or for standby checkpoints.
///
pub use flock_actix_macros::Migrate;
