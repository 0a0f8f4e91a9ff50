//! What version 0.1.3 has added.
//!
//! - `paths`: the modules by subject, and the prelude.
//! - `methods`: `#[species]`, `#[derive(Hatch)]` and `#[versioned]` with all their options.
//! - `jobs`: jobs, asks, `deliver` and cron. `views`: views, their keys and their queries.
//! - `web`: errors and feeds as HTTP responses.
//! - `nests`: new methods of the builder and the handle, the check, and the feature `testing`.
//! - `data`: new variants and fields.
//! - `till`: a species in two builds, for the tests that run nests.
//! - `own_store`, `own_views`: a user's own `Store` with all optional methods, and its `ViewStore`.
//! - `examples`: the stored states of the examples.
//! - `settings`: the new fields of `Settings`, and their `FLOCK_*` variables.
//! - `sql`: the names, columns and types of the database views.
//! - `watching`: the new routes and metrics, which `routes.json` and `metrics.txt` list.

mod data;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod examples;
mod jobs;
mod methods;
mod nests;
mod own_store;
mod own_views;
mod paths;
mod settings;
#[cfg(all(feature = "http", feature = "key-types", feature = "stores", feature = "testing"))]
mod sql;
mod till;
mod views;
#[cfg(all(feature = "http", feature = "testing"))]
mod watching;
mod web;
