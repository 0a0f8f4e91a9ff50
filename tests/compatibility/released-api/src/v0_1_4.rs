//! What version 0.1.4 has added.
//!
//! - `jobs`: limits, progress and `until_some`. `logs`: logs, and rows for the inbox.
//! - `nests`: schedules, the way back, the check, axum, and the feature `testing`.
//! - `data`: new variants and fields.
//! - `wallet`: a species with the macros' new options, for the tests that run nests.
//! - `own_store`: a user's own `Store` with logs and an `InboxStore`.
//! - `examples`: the stored states of the examples.
//! - `sql`: the inbox and the view of a log in SQL.
//! - `watching`: the new routes and metrics, which `routes.json` and `metrics.txt` list.

mod data;
#[cfg(all(feature = "cron", feature = "http", feature = "stores", feature = "testing"))]
mod examples;
mod jobs;
mod logs;
mod nests;
mod own_store;
#[cfg(all(feature = "http", feature = "stores", feature = "testing"))]
mod sql;
mod wallet;
#[cfg(all(feature = "http", feature = "testing"))]
mod watching;
