//! Random scenarios for real nests on simulated hosts. `cargo test` runs a few, and `tests/run` the
//! ignored ones.

mod deploys;
mod invariants;
mod ledgers;
mod runs;
mod rush;
mod search;
mod streams;
mod tenants;
mod transactions;
mod work;
