//! The stored formats. `docs/internals/durable.md` specifies them.

pub(crate) mod copies;
pub(crate) mod effects;
pub(crate) mod key_space;
pub(crate) mod receipts;
pub(crate) mod record;
pub(crate) mod time;
pub(crate) mod wake_at;
