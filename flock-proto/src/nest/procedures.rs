//! What a nest does when an event concerns several topics.

mod cards;
mod confirming;
mod joining;
pub(super) mod leaving;
mod links;
mod pruning;
mod rejoining;
mod views;
