//! What version 0.1.1 has added.
//!
//! - `birds`: birds on demand, idle ends, reminders and labels, seen from a bird.
//! - `nests`: new methods of the builder and the handle, and the features `metrics`, `http` and
//!   `testing`.
//! - `data`: new variants, fields and types, and the traits that they implement.
//! - `routes`: the HTTP routes. `routes.json` lists the fields of their responses.
//! - `metrics`: the metrics. `metrics.txt` lists their names, types and labels.

pub(crate) mod birds;
mod data;
#[cfg(all(feature = "metrics", feature = "testing"))]
pub(crate) mod metrics;
mod nests;
#[cfg(all(feature = "http", feature = "testing"))]
pub(crate) mod routes;
