//! Timers that outlive crashes, moves and sleep.
//!
//! A durable bird sets them with [`Stored::remind`](crate::Stored::remind), and other birds through
//! [`Reminders`]. They arrive as [`Reminder`], or as [`Due`] if they have a value.

pub use crate::api::reminders::{Remind, Reminders};
pub use crate::delivery::due::{Due, Retry};
pub use crate::delivery::reminders::Reminder;
#[cfg(feature = "cron")]
pub use crate::durable::reminders::cron::Cron;
pub use crate::durable::reminders::stored::{Schedule, When};
#[cfg(feature = "cron")]
pub use crate::error::CronError;
