//! The interface between the core (the state machine of this crate) and its driver (the code with
//! sockets and threads): inputs, effects, events, settings, names and times.

pub(crate) mod config;
pub(crate) mod demand;
pub(crate) mod event;
pub(crate) mod features;
pub(crate) mod histogram;
pub(crate) mod hosting;
pub(crate) mod ids;
pub(crate) mod io;
pub(crate) mod rng;
pub(crate) mod sanitize;
pub(crate) mod time;
pub(crate) mod wall_clock;
