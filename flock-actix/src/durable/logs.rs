//! Logs: lists that grow without limit. An item is an entry of its bird, and the record has only each log's ends.
//!
//! - `stored`: the head of a log in the record, and the keys of its items.
//! - `handle`: [`StoredLog`](handle::StoredLog), through which a bird appends. `participant`: its part in turns.
//! - `items`: reads items from the store. `reader`: does so for callers.
//! - `orphans`: finds the items that no record names.
//! - `operators`: what operators read and change.
//!
//! The tests are in `tests/views/logs.rs` and `tests/releases/items.rs`.
//!
//! Removing a long log in one commit would hold up other birds. So a trim or a deletion removes
//! only the first 128 items, and notes the rest as *trash* in the table `flock_trash`. Views and
//! exports leave out what that table covers. `Store::expire` removes it later, 500 items in each
//! transaction. Each log has a random id in its keys, so the next bird of the name never meets the
//! trash.

pub(crate) mod handle;
pub(super) mod items;
pub(crate) mod operators;
pub(super) mod orphans;
pub(super) mod participant;
pub(crate) mod reader;
pub(crate) mod stored;
