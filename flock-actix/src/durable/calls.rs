//! Keyed calls, fresh reads and outbox messages at their receiver.

pub(crate) mod admission;
pub(crate) mod claims;
pub(crate) mod terms;
