//! Operations: what operators read and change. This layer uses `engine` and all below it.
//!
//! - `http`: the server for probes, metrics, the JSON API and the live page.
//! - `repair`: changes the store for an operator, as in a restore or the retry of a job.
//! - `inspector`: gathers the state of the whole flock, for the JSON API.
//! - `monitor`: the health and the metrics of one nest.
//! - `check`: reads a store with a new build, before that is deployed.
//!
//! `repair`, `inspector` and `monitor` use a feature of durable birds only through its module `operators`.

pub(crate) mod check;
#[cfg(feature = "http")]
pub(crate) mod http;
#[cfg(feature = "http")]
pub(crate) mod inspector;
pub(crate) mod monitor;
pub(crate) mod repair;
