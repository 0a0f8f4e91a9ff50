//! Random scenarios for real nests on simulated hosts, in one thread and in simulated time.
//! Scenarios are deterministic, so a seed reproduces a scenario exactly.
//!
//! [`run_scenario`] runs one scenario. The `turmoil` crate simulates the hosts. Each host runs a
//! nest and simulated users, while the scenario injects faults. A scenario has several phases.
//! After each phase, the scenario ends all faults, lets the flock settle, and checks all
//! invariants.
//!
//! In reading order:
//!
//! - `scenario_runner`: runs a scenario, step by step.
//! - `scenes`: short series of actions that aim at a rare window.
//! - `stale_instances`: scenes that leave an instance of a durable bird with an outdated state.
//! - `faults`: network faults.
//! - `store`: the store of durable birds, and its faults.
//! - `post`: a host, and the software that runs on it.
//! - `birds`: the actors, which log what they handle.
//! - `followers`: users who follow birds.
//! - `guests`: users who call birds on demand, durable or not.
//! - `readers`: users who follow durable birds.
//! - `landlords`: users who start, stop and delete durable birds under the same names.
//! - `ledger`: logs requests and calls with their results, and writes the trace.
//! - `expected_state`: which names must have a bird after all requests.
//! - `one_order`: whether the answers to starts and stops fit one order.
//! - `rest`: what must hold once the flock has settled.
//! - `panics`: distinguishes intended panics from all others.
#![cfg(feature = "turmoil")]

mod birds;
mod expected_state;
mod faults;
mod followers;
mod guests;
mod landlords;
mod ledger;
mod one_order;
mod panics;
mod post;
mod readers;
mod rest;
mod scenario_runner;
mod scenes;
mod stale_instances;
mod store;

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use serde::Serialize;

pub use scenario_runner::{run_scenario, run_with_dead_connections, run_with_key};

macro_rules! tally {
    ($($(#[$what:meta])* $event:ident,)*) => {
        /// How often each kind of event happened in a scenario.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
        #[non_exhaustive]
        pub struct Tally {
            $($(#[$what])* pub $event: u64,)*
        }

        impl Tally {
            /// The number of events of each kind, with the kind's name.
            pub fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($event), self.$event)),*]
            }

            /// Adds the counts of another scenario.
            pub const fn add(&mut self, other: &Self) {
                $(self.$event += other.$event;)*
            }
        }
    };
}

tally! {
    /// Birds that were started.
    starts,
    /// Birds that were stopped.
    stops,
    /// Calls that a bird answered.
    calls,
    /// Casts that a bird handled.
    casts,
    /// Birds that moved to another nest.
    moves,
    /// Birds that hatched again because their nest was lost.
    recoveries,
    /// Number of `Conflict` and `Merged` events, which mean that a bird was registered twice or ran
    /// twice. Several nests may report the same conflict.
    conflicts,
    /// Crashed hosts and killed processes.
    crashes,
    /// Clocks that were set to a wrong time, or corrected.
    clocks,
    /// Restarts of a host or nest under the same name.
    bounces,
    /// Network faults other than slow links: one-way or two-way partitions, held-back messages and
    /// packet loss.
    partitions,
    /// Connections that a firewall dropped silently.
    forgotten,
    /// Network faults that ended.
    repairs,
    /// Nests that left the flock.
    leaves,
    /// Birds that panicked.
    panics,
    /// Birds that existed at the end of a phase, as expected.
    kept,
    /// Birds that were absent at the end of a phase, as expected.
    gone,
    /// Followers that got their first snapshot.
    follows,
    /// Events that followers got.
    events,
    /// Further snapshots that followers got.
    snapshots,
    /// Followers that were told that their feed has ended.
    feeds_ended,
    /// Names that were present at the end of a phase, as expected.
    present,
    /// Starts and stops that were found to fit one order.
    ordered,
    /// Birds that saved their state because they were idle.
    idle_saves,
    /// Reminders in memory that fired.
    reminders,
    /// Birds that hatched from a confirmed checkpoint because their nest was lost.
    restored,
    /// Changes that a durable bird acknowledged.
    writes,
    /// Reads that a durable bird answered.
    reads,
    /// Keyed calls that were answered again.
    repeats,
    /// Messages from outboxes that took effect.
    letters,
    /// Reminders of durable birds that took effect.
    stored_reminders,
    /// Times that the store became slow or unavailable, or began to lose answers.
    store_faults,
    /// Commits whose nests didn't learn the outcome.
    lost_answers,
    /// Writes that the store refused, because the row had changed.
    refused_writes,
    /// Calls of several turns that a durable bird acknowledged.
    long_writes,
    /// Events that followers got from durable birds.
    durable_events,
    /// Durable birds that were started under the name of a stopped or deleted one.
    reused_names,
    /// Durable birds that were deleted.
    deletions,
    /// Deletions that were still open when the next bird of the name had answered.
    overtaken_deletions,
    /// Nests that crashed while a durable bird hatched under a name that was used before.
    crashed_hatches,
    /// Nests that were frozen while others changed their durable birds.
    freezes,
    /// Changes by a nest that the flock doesn't know of.
    unnoticed_writes,
    /// Committed changes that the store has lost.
    lost_changes,
}

impl Tally {
    /// The kinds of events that never happened.
    pub fn missing(&self) -> Vec<&'static str> {
        self.all().into_iter().filter(|(_, n)| *n == 0).map(|(name, _)| name).collect()
    }
}

/// An invariant that was violated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Broken {
    /// The invariant's name in `docs/internals/simulator.md`.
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

/// The command that replays this seed's scenario and prints its trace.
pub fn replay(seed: u64) -> String {
    format!("cargo run --release -p flock-simulator --features turmoil --bin story -- {seed}")
}

/// Like [`replay`], for nests with a key.
pub fn replay_keyed(seed: u64) -> String {
    format!("{} --keyed", replay(seed))
}

/// The results of a scenario.
#[derive(Clone, Debug)]
pub struct ScenarioResult {
    /// How often each kind of event happened.
    pub did: Tally,
    /// The first invariant that was violated.
    pub broken: Option<Broken>,
    /// Simulated duration in milliseconds.
    pub millis: u64,
    /// The scenario's log, with one entry per line. It contains all events that nests reported, the
    /// results of all requests and calls, and digests of the network traffic.
    pub trace: String,
}

impl ScenarioResult {
    /// A digest of the trace that is the same in every process.
    pub fn digest(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.trace)
    }
}
