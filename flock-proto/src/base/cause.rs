//! Why a bird has ended.

use serde::{Deserialize, Serialize};

/// Why a bird ended for good.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// A user stopped the bird.
    Stopped,
    /// The bird ended itself.
    Ended,
    /// The bird's first hatch failed.
    HatchFailed,
    /// Both sides of a partition started a bird of this name, and the other side's bird won.
    LostConflict,
    /// The bird was started on demand, and became idle. The next call starts it again.
    Idle,
}
