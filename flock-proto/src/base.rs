//! The types that every other module uses: names, IDs, times and settings.

pub(crate) mod cause;
pub(crate) mod config;
pub(crate) mod diversion;
pub(crate) mod histogram;
pub(crate) mod hosting;
pub(crate) mod ids;
pub(crate) mod rng;
pub(crate) mod sanitize;
pub(crate) mod state;
pub(crate) mod time;
pub(crate) mod wall_clock;
