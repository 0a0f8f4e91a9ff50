//! The versions of stored types, and the *way back* to the previous one. `codec::versions` has their bytes.
//!
//! - `versioned`: a type's version and upgrade. `old_state`: what an upgrade reads.
//! - `way_back`: stores a value in the previous version. One that doesn't fit is *stranded*.
//! - `stranded_entries`: those of a map. `stranded_items`: those of a log, which `item_type` finds.
//! - `rollback`: tells before a deploy what its rollback would mean for a value.

pub(crate) mod item_type;
mod old_state;
pub(crate) mod rollback;
pub(crate) mod stranded_entries;
pub(crate) mod stranded_items;
pub(crate) mod versioned;
pub(crate) mod way_back;

pub use crate::versions::old_state::OldState;
