//! Reminders.
//!
//! - `firing`: reminders that commit with the state.
//! - `cron`: reminders that follow the calendar.

pub(crate) mod cron;
mod firing;
