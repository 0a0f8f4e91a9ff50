//! Views: queries across durable birds.

pub(crate) mod cell;
pub(crate) mod cursor;
pub(crate) mod definition;
pub(crate) mod field;
mod fill;
pub(crate) mod kept;
pub(crate) mod key;
pub(crate) mod participant;
#[cfg(feature = "metrics")]
pub(crate) mod progress;
pub(crate) mod query;
mod recompute;
pub(crate) mod row;
mod sample;
pub(crate) mod upkeep;
