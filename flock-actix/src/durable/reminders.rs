//! The reminders of durable birds.

mod at_risk;
pub(crate) mod cron;
pub(crate) mod firing;
pub(crate) mod participant;
mod remind;
pub(crate) mod runner;
pub(crate) mod schedule;
pub(crate) mod stored;
