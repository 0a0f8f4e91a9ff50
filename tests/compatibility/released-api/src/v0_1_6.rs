//! What version 0.1.6 has added. It has no new route, `FLOCK_*` variable or command of flockctl.
//!
//! - `tables`: `#[derive(Table)]` with the options that `club` lacks, `extends`, and what stores need for them.
//! - `transactions`: claims and found birds.
//! - `nests`: `stay_awake`, expected users and sockets.
//! - `club`: a species with tables and expected users, for the tests that run nests.
//! - `examples`: the stored states of the examples and of clubs.
//! - `sql`: the names and columns of tables.
//! - `watching`: the new fields of routes and the new metrics, which `routes.json` and `metrics.txt` list.

mod club;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod examples;
mod nests;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod sql;
mod tables;
mod transactions;
#[cfg(all(feature = "http", feature = "testing"))]
mod watching;
