//! Transactions across birds. `docs/internals/transactions.md` explains the protocol.
//!
//! The caller's task is the *coordinator*:
//!
//! - `builder`, `body`: what a program uses. `plan`: the birds and the key.
//! - `coordinator`: repeats attempts. `attempt`: runs the user's code, and commits the birds' writes.
//! - `taking`: gets the birds. `queues`: tells a bird that is in demand from one that is stuck.
//! - `hold`: reaches a held bird. `pacer`: bounds each wait, and renews the birds' leases.
//! - `parts`: tells a repeat that a restore has discarded one bird's changes.
//! - `stopwatch`: the time of the user's code.
//! - `group`: the writes in the committer's queue. `scope`: what the current task is within.
//!
//! On the side of each bird:
//!
//! - `held_bird`: runs the calls in one open turn, and hands over its write.
//! - `proposal`: finds out what has become of that write. `orphans`: the writes of birds that have died.
//! - `held_back`: what its methods send to durable birds. `read_check`: the end of a transaction that only reads.
//! - `desk`: passes steps to the held birds on a nest.
//!
//! Both use `wire`, `limits` and `stats`. `nest_transactions` has what a nest keeps, and `operators` reads it.

mod attempt;
pub(crate) mod body;
pub(crate) mod builder;
mod coordinator;
mod desk;
mod group;
pub(crate) mod held_back;
pub(super) mod held_bird;
mod hold;
mod limits;
pub(super) mod nest_transactions;
pub(crate) mod operators;
pub(crate) mod orphans;
mod pacer;
mod parts;
mod plan;
mod proposal;
mod queues;
mod read_check;
pub(crate) mod scope;
mod stats;
mod stopwatch;
mod taking;
pub(super) mod wire;
