//! What version 0.1.5 has added. The frames of sockets are pinned in `flock-actix/tests/sockets/released.rs`.
//!
//! - `transactions`, `sockets`: their API.
//! - `nests`: shedding, the schema, shutting down, feeds, logs, `until_some`, and the times of other crates.
//! - `data`: new variants and fields.
//! - `jar`: a species with the macros' new options, for the tests that run nests.
//! - `own_store`: a user's own `Store` with transactions.
//! - `examples`: the stored states of the examples.
//! - `sql`: the inbox with ids, and the new columns and indexes of views.
//! - `watching`: the new fields of routes and the new metrics, which `routes.json` and `metrics.txt` list.

mod data;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod examples;
mod jar;
mod nests;
mod own_store;
#[cfg(feature = "sockets")]
mod sockets;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod sql;
mod transactions;
#[cfg(all(feature = "http", feature = "testing"))]
mod watching;
