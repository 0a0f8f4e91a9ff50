//! Durable birds: their state is committed to a store before their answers leave.

mod alarm;
pub(crate) mod calls;
pub(crate) mod door;
pub(crate) mod failing;
pub(crate) mod format;
pub(crate) mod handle;
pub(crate) mod headroom;
pub(crate) mod jobs;
pub(crate) mod life;
pub(crate) mod outbox;
pub(crate) mod reminders;
pub(crate) mod retry;
pub(crate) mod signals;
pub(crate) mod sleepers;
pub(crate) mod state;
pub(crate) mod storage;
pub(crate) mod strays;
mod turns;
pub(crate) mod views;
mod warnings;
