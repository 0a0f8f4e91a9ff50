//! The outbox.
//!
//! - `send`: messages that may return.
//! - `deliver`: messages that never give up.

mod deliver;
mod send;
