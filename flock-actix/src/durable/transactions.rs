//! Transactions across birds. `docs/internals/transactions.md` explains the protocol.
//!
//! Each attempt at a transaction is a *member* of a *round*, which holds birds and commits once. Without
//! contention it is the only member.
//!
//! In the caller's task:
//!
//! - `builder`, `body`: what a program uses. `plan`: the birds and the key.
//! - `coordinator`: repeats attempts. `joining`: finds a round for each. `attempt`: runs the user's code.
//! - `unnamed_birds`: gets the birds that weren't named.
//! - `stopwatch`: the time of that code. `scope`: what the current task is within.
//! - `part_receipts`: tells a repeat that a restore has discarded one bird's changes.
//!
//! The way of a round:
//!
//! - `wait_queues`: where transactions queue for busy birds. `round_scheduler`: the task that serves one queue.
//! - `fairness`: keeps those that go alone from holding up the others.
//! - `optimistic`: tries all birds of a transaction that meets no other. `try_breaker`: stops that while it often fails.
//! - `acquire`: waits for birds. `queue_progress`: tells a bird that is in demand from one that is stuck.
//! - `admission`: tries the members' other birds, and looks up their keys. `round_size`: how many it admits.
//! - `round_state`: the members and their fates. `round_birds`: which member may call which bird.
//! - `round`: commits the birds' writes. `group`: these writes in the committer's queue.
//! - `siblings`: when they wait there for those of other rounds.
//! - `hold`: reaches a held bird. `lease_timer`: bounds each wait, and renews the birds' leases.
//!
//! On the side of each bird:
//!
//! - `hold_request`: grants a hold. `keys`: looks up the keys of members.
//! - `held_bird`: carries out the steps. `held_turns`: one turn for each member, and the write of all.
//! - `pending_write`: finds out what has become of that write. `orphans`: the writes of birds that have died.
//! - `deferred_casts`: what its methods send to durable birds. `read_check`: the end of a round that only reads.
//! - `held_birds`: passes steps to the held birds on a nest.
//!
//! All use `wire`, `members`, `limits` and `stats`. `nest_transactions` has what a nest keeps, and `operators`
//! reads it.

mod attempt;
mod attempt_error;
pub(crate) mod body;
pub(crate) mod builder;
mod coordinator;
mod held_birds;
mod unnamed_birds;
mod group;
pub(crate) mod deferred_casts;
pub(super) mod held_bird;
mod held_turns;
mod hold;
mod joining;
mod keys;
mod limits;
mod wait_queues;
mod members;
pub(super) mod nest_transactions;
pub(crate) mod operators;
mod optimistic;
pub(crate) mod orphans;
mod lease_timer;
mod part_receipts;
mod round_birds;
mod plan;
mod fairness;
mod pending_write;
mod queue_progress;
mod read_check;
mod round_state;
mod round;
mod round_size;
pub(crate) mod scope;
mod admission;
mod siblings;
mod stats;
mod stopwatch;
mod acquire;
mod try_breaker;
mod round_scheduler;
pub(super) mod hold_request;
pub(super) mod wire;
