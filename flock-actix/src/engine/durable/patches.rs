//! Patches: an operator's changes to a bird's state, or to an entry of its maps.
//!
//! A patch is a turn of the bird. So the bird's own types check it, and tables and limits work as for a method. The
//! same commit keeps a copy of the old value. Then the bird hatches again, because its plain fields may be derived from
//! that value, and its followers need a new snapshot.
//!
//! - `wire`: the message. `turn`: handles it.
//! - `editor`: makes the new value, and refuses what its type doesn't take. `differences`: shows the change.

mod differences;
pub(super) mod editor;
pub(super) mod turn;
pub(crate) mod wire;
