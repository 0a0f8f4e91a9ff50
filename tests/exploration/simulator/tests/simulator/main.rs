//! Random scenarios for real nests on simulated hosts. `cargo test` runs the first seeds, and
//! `.ci/long` the bulk.

mod absences;
mod additions;
mod columns;
mod delivery;
mod deploys;
mod heals;
mod invariants;
mod ledgers;
mod planted;
mod recipients;
mod runs;
mod rush;
mod search;
mod streams;
mod tenants;
mod transactions;
mod work;
