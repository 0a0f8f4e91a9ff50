//! The timers.

pub(super) mod timers;
