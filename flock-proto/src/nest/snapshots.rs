//! Snapshots of birds' states: checkpoints, and the final states of ended instances.
//!
//! - `merge.rs`: which states an instance restores or merges.
//! - `saved.rs`: which states an idle bird had merged.
//! - `checkpoint_sender.rs`: copies of this nest's birds on other nests.
//! - `checkpoint_store.rs`: copies of other nests' birds on this one.
//! - `forgets.rs`: resends the messages that tell other nests to drop outdated copies.

pub(super) mod checkpoint_sender;
pub(super) mod checkpoint_store;
mod forgets;
pub(super) mod merge;
mod saved;
