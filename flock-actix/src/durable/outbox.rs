//! The outbox: messages that one durable bird sends to another.

pub(crate) mod attempts;
pub(crate) mod backlog;
pub(crate) mod dispatcher;
pub(crate) mod participant;
mod send;
pub(crate) mod sleeping;
pub(crate) mod stored;
#[cfg(feature = "testing")]
pub(crate) mod test_attempts;
pub(crate) mod undelivered;
