//! The reminders of durable birds. The module `crate::reminders` has their messages.
//!
//! - `remind`: how a bird sets and cancels them. `schedule`, `cron`: when they fire.
//! - `declared`: the schedules that methods declare.
//! - `stored`: their form in the record.
//! - `participant`: how turns change and fire them. `firing`: the reminder that is being handled.
//! - `at_risk`: the handlers that nothing repeats.
//! - `runner`: fires the reminders of a bird that is awake.
//!
//! A sleeping bird needs no search of its own: its row is due at the time of its first reminder, and
//! `sleepers` wakes all due rows. The tests are in `tests/durable/reminders`.

mod at_risk;
pub(crate) mod cron;
pub(crate) mod declared;
pub(crate) mod firing;
pub(crate) mod participant;
mod remind;
pub(crate) mod runner;
pub(crate) mod schedule;
pub(crate) mod stored;
