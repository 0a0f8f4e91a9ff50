//! For birds without a store: state that moves, checkpoints on another nest, and fencing tokens.

pub use flock_proto::Fence;

pub use crate::bird::{Checkpoints, FenceHandle, Migrate, SnapshotError, Standby};
pub use crate::error::CheckpointError;
