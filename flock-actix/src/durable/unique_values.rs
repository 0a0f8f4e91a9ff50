//! Unique values. Each has a built-in bird, its *claim*, which stores the owner.
//!
//! An owner that is a bird also lists its claims in its record. Such a claim counts only while that list has it, so
//! it is free as soon as the owner's deletion commits. The deletion's outbox then removes the claim's row.
//!
//! - `calls`, `search`: what a program uses. `owner`: the kinds of owners. `look_up`: reads claims from the store.
//! - `name`, `hash`: the name of a value's bird.
//! - `bird`: the species.
//! - `stored`: an owner's list of claims. `participant`: how turns change it.
//! - `operators`: the claims that an erasure leaves.

pub(crate) mod bird;
mod calls;
mod hash;
mod look_up;
mod name;
pub(crate) mod operators;
pub(crate) mod owner;
pub(super) mod participant;
mod search;
pub(super) mod stored;
