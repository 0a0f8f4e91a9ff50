//! What the user documentation of version 0.1.8 shows. A change that breaks it causes a compile error or a test failure
//! here. `README.md` in this package says what else is pinned, and what may be changed.
//!
//! - `programs`: frozen copies of the documented programs.
//! - `paths`: the public items, by their documented paths. `porting`: the means that no program shows.
//! - `own_store`: a user's own implementation of `Store`.
//! - `routes`, `metrics`, `settings`, `sql`: what scripts, dashboards and other programs rely on.
//! - `stored_examples`: the stored states of the examples.
//! - `species`: the birds that these tests run.

// Much of the code only needs to compile.
#![allow(dead_code)]

use std::time::Duration;

#[cfg(feature = "full")]
mod metrics;
#[cfg(feature = "full")]
mod own_store;
#[cfg(feature = "full")]
mod paths;
mod porting;
#[cfg(feature = "full")]
#[allow(warnings, clippy::all, reason = "these copies are frozen")]
#[rustfmt::skip]
mod programs;
#[cfg(feature = "full")]
mod routes;
#[cfg(feature = "full")]
mod settings;
mod species;
#[cfg(feature = "full")]
mod sql;
#[cfg(feature = "full")]
mod stored_examples;

// The bank's transfer and sale know it by this path.
#[cfg(feature = "full")]
use stored_examples::bank as account;

/// Time-out, longer than any step takes even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);
