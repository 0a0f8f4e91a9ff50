//! Reminders.
//!
//! - `firing`: reminders that commit with the state.
//! - `cron`: reminders that follow the calendar.
//! - `idle_polling`: an idle flock polls seldom, and is still on time.

pub(crate) mod cron;
mod firing;
mod idle_polling;
