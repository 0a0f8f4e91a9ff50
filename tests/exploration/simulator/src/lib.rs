//! Random scenarios for real nests on simulated hosts, in one thread and in simulated time.
//! Scenarios are deterministic, so a seed reproduces a scenario exactly.
//!
//! `run_scenario` runs one scenario. The `turmoil` crate simulates the hosts. Each host runs a
//! nest and simulated users, while the scenario injects faults. A scenario has several phases.
//! After each phase, the scenario ends all faults, lets the flock settle, and checks all
//! invariants. `run_work_scenario` runs a second kind of scenario, with methods, jobs, views and deploys.
//! In those of `run_deploy_scenario`, nothing fails, and nobody may notice a deploy or its rollback.
//! Those of `run_tenant_scenario` have jobs with limits and reports, and those of `run_ledger_scenario` logs and an inbox.
//!
//! In reading order:
//!
//! - `scenario_runner`: runs a scenario, step by step.
//! - `scenes`: short series of actions that aim at a rare window.
//! - `stale_instances`: scenes that leave an instance of a durable bird with an outdated state.
//! - `faults`: network faults.
//! - `store`: the store of durable birds, and its faults.
//! - `node`: a host, and the software that runs on it.
//! - `birds`: the actors, which log what they handle.
//! - `followers`: users who follow birds.
//! - `on_demand_users`: users who call birds on demand, durable or not.
//! - `readers`: users who follow durable birds.
//! - `lifecycle_clients`: clients that start, stop and delete durable birds under the same names.
//! - `ledger`: logs requests and calls with their results, and writes the trace.
//! - `expected_state`: which names must have a bird after all requests.
//! - `one_order`: whether the answers to starts and stops fit one order.
//! - `rest`: what must hold once the flock has settled.
//! - `panics`: distinguishes intended panics from all others.
//! - `heals`: the scenarios with state in memory.
//! - `tally`: counts what has happened. `questions`: waits for what a nest answers.
//! - `work`: the second kind of scenario. `deploys`: the third. `tenants`: the fourth. `ledgers`: the fifth.
//!   `rush`: the sixth. `transactions`: the seventh. `absences`: the eighth. `columns`: the ninth.
//!   `recipients`: the tenth. `additions`: the eleventh. `delivery`: the twelfth.
//! - `rollout`: replaces nests under faults, for `columns` and `additions`.
#![cfg(feature = "turmoil")]

// First, because other modules use its macro.
#[macro_use]
mod tally;

mod absences;
mod additions;
mod birds;
mod columns;
mod delivery;
mod deploys;
mod expected_state;
mod faults;
mod followers;
mod heals;
mod ledger;
mod ledgers;
mod lifecycle_clients;
mod node;
mod on_demand_users;
mod one_order;
mod panics;
mod questions;
mod readers;
mod recipients;
mod rest;
mod rollout;
mod rush;
mod scenario_runner;
mod scenes;
mod stale_instances;
mod store;
mod tenants;
mod transactions;
mod work;

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use serde::Serialize;

pub use absences::{AbsenceTally, run_absence_scenario};
pub use additions::{AdditionTally, run_addition_scenario};
pub use columns::{ColumnTally, run_column_scenario};
pub use delivery::{DeliveryTally, run_delivery_scenario};
pub use deploys::{DeployTally, run_deploy_scenario};
pub use flock_workloads::deploys::Mistake;
pub use heals::{HealTally, run_heal_scenario};
pub use ledgers::{LedgerTally, run_ledger_scenario};
pub use recipients::{RecipientTally, run_recipient_scenario};
pub use rush::{RushTally, run_rush_scenario};
pub use scenario_runner::{
    run_scenario, run_with_dead_connections, run_with_key, run_with_lingering_birds,
};
pub use tally::{Counts, Tally};
pub use tenants::{TenantTally, run_tenant_scenario};
pub use transactions::{TransactionStory, TransactionTally, run_transaction_scenario};
pub use work::{BUGS, PlantedBug, WorkTally, run_work_scenario};

/// An invariant that was violated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Broken {
    /// The invariant's name in this crate's `README.md`.
    pub invariant: &'static str,
    /// Describes how the invariant was violated.
    pub what: String,
    /// The time of the violation, in milliseconds since the start of the scenario.
    pub at: u64,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { invariant, what, at } = self;
        write!(f, "{invariant} after {}.{:03} s: {what}", at / 1000, at % 1000)
    }
}

/// The command that replays this seed's scenario and prints its trace. `options` are those of the
/// program `story`.
pub fn replay(seed: u64, options: &[&str]) -> String {
    let command =
        format!("cargo run --release -p flock-simulator --features turmoil --bin story -- {seed}");
    [&[command.as_str()], options].concat().join(" ")
}

/// The results of a scenario.
#[derive(Clone, Debug)]
pub struct ScenarioResult<T = Tally> {
    /// How often each kind of event happened.
    pub did: T,
    /// The first invariant that was violated.
    pub broken: Option<Broken>,
    /// Simulated duration in milliseconds.
    pub millis: u64,
    /// The scenario's log, with one entry per line. It contains all events that nests reported, the
    /// results of all requests and calls, and digests of the network traffic.
    pub trace: String,
}

impl<T> ScenarioResult<T> {
    /// A digest of the trace that is the same in every process.
    pub fn digest(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.trace)
    }
}
