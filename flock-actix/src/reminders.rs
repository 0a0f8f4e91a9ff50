//! Timers that outlive crashes, moves and sleep.
//!
//! A durable bird sets them with [`Stored::remind`](crate::Stored::remind), and other birds through
//! [`Reminders`]. They arrive as [`Reminder`], or as [`Due`] if they have a value.

// For contributors. `durable/reminders` has the reminders of durable birds.
//
// - `reminder`, `due`: the two messages.
// - `handle`: the handle `Reminders`.
// - `in_memory`: delivers the reminders that the nest's core fires.

pub(crate) mod due;
mod handle;
pub(crate) mod in_memory;
pub(crate) mod reminder;

#[cfg(feature = "cron")]
pub use crate::durable::reminders::cron::Cron;
pub use crate::durable::reminders::schedule::{Schedule, When};
#[cfg(feature = "cron")]
pub use crate::error::CronError;
pub use crate::reminders::due::{Due, Retry};
pub use crate::reminders::handle::{Remind, Reminders};
pub use crate::reminders::reminder::Reminder;
