//! What version 0.1.2 has added.
//!
//! - `birds`: durable birds with keys, outboxes, maps and reminders, and the hooks for a bird's end.
//! - `feeds`: feeds, presence and topics.
//! - `nests`: new methods of the builder and the handle, and of the feature `testing`.
//! - `data`: new variants, fields and types, and the traits that they implement.
//! - `own_store`: a user's own implementation of `Store`.
//! - `examples`: the stored states of the examples.
//! - `settings`: the fields of `Settings`, and their `FLOCK_*` variables.
//! - `watching`: the new routes and metrics, which `routes.json` and `metrics.txt` list.
//!
//! `tests/compatibility/released/README.md` says where flockctl and Flock's stored formats are checked.

mod birds;
mod data;
#[cfg(all(feature = "http", feature = "stores"))]
pub(crate) mod examples;
mod feeds;
mod nests;
pub(crate) mod own_store;
pub(crate) mod settings;
#[cfg(all(feature = "http", feature = "testing"))]
mod watching;
