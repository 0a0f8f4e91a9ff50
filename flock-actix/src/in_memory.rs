//! For birds without a store: state that moves, checkpoints on another nest, news of lost state, and fencing tokens.

pub use flock_proto::Fence;

pub use crate::api::losses::Losses;
pub use crate::bird::{Checkpoints, FenceHandle, Migrate, SnapshotError, Standby};
pub use crate::delivery::epoch::Loss;
pub use crate::error::CheckpointError;
