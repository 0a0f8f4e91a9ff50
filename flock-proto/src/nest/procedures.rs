//! What a nest does when an event concerns several topics.

mod pruning;
mod rejoining;
