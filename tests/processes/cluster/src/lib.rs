//! Code shared by the multi-process tests and the `bench` program.
//!
//! - `counter_bird`: a bird that counts its calls, and takes its count along when it moves.
//!   `counter_commands`: the commands that a nest executes with these birds.
//! - `checkpointing_bird`: a bird whose acknowledged state survives the death of its nest.
//! - `journal_bird`: a durable bird with a map, an outbox, a reminder and a feed.
//!   `journal_jobs`, `journal_views`: its jobs and its views.
//! - `meter_bird`: a durable bird with logs, a method for the inbox, and jobs with limits.
//! - `relay_bird`: a bird that keeps the recipients of plain actors, and is a member of a group.
//! - `protocol`: the messages between a test and its nests, which are child processes.
//! - `nest_program`: what runs in such a process.
//! - `nest`: one nest, seen from the test. `nests`: several nests, with checks of flock-wide
//!   invariants.
//! - `deployment`: a rolling deployment under load.
//! - `fleet`: nests on default settings, and a tally of all their messages.
//! - `cargo`: builds programs of other packages on demand.
//! - `network`: isolated networks that can lose packets. `latency_proxy`: a proxy that delays all
//!   data.
//! - `call_ledger`: checks that no call to a `CounterBird` is lost or counted twice.
//! - `key`: the key of all nests, if there is one.
//! - `poll`: waits for a condition.
//! - `samples`: valid frames of each kind.
//! - `heap`: measures heap memory.
//!
//! The tests are in this package's folder `tests`.

mod call_ledger;
pub mod cargo;
pub mod checkpointing_bird;
pub mod counter_bird;
pub mod counter_commands;
mod deployment;
pub mod fleet;
pub mod heap;
pub mod journal_bird;
mod journal_jobs;
mod journal_views;
mod key;
mod latency_proxy;
mod meter_bird;
mod nest;
pub mod nest_program;
mod nests;
pub mod network;
mod poll;
pub mod protocol;
mod relay_bird;
pub mod samples;

pub use call_ledger::CallLedger;
pub use deployment::Deployment;
pub use key::{KEY, builder};
pub use latency_proxy::LatencyProxy;
pub use nest::{Nest, Pending};
pub use nests::{Census, Nests, agree, census, check_census, check_members, names, single};
pub use network::{Network, allowed};
pub use poll::{eventually, throughout};
