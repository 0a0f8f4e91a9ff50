//! The versions of stored types, with their upgrades and downgrades. `codec::versions` has their encoding.
//!
//! - `state`: an encoded state with its version.
//! - `versioned`: a type's version and upgrade. `old_state`: what an upgrade reads.
//! - `downgrade`: stores a value in the previous version, so that a rollback can read it. A value that can't be
//!   downgraded is *stranded*.
//! - `stranded_entries`: the stranded entries of a map.
//! - `stranded_items`: the stranded items of a log. `item_type`: detects them.
//! - `rollback`: tells before a deploy what its rollback would mean for a value.

pub(crate) mod downgrade;
pub(crate) mod item_type;
mod old_state;
pub(crate) mod rollback;
pub(crate) mod state;
pub(crate) mod stranded_entries;
pub(crate) mod stranded_items;
pub(crate) mod versioned;

pub use crate::engine::versions::old_state::OldState;
