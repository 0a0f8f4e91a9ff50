//! Unique values. Each has a built-in bird, its *claim*, which stores the owner.
//!
//! - `calls`, `search`: what a program uses.
//! - `name`, `hash`: the name of a value's bird.
//! - `bird`: the species.

pub(crate) mod bird;
mod calls;
mod hash;
mod name;
mod search;
