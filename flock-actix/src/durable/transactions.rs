//! Transactions across birds. `docs/internals/transactions.md` explains the protocol.
//!
//! A transaction locks its birds, runs the user's closure, and commits the birds' writes together. The lock on a bird
//! is called a *hold*. Transactions that wait for the same bird share their holds and their commit. Such a group is a
//! *round*, and each transaction is a *member* of it. Without contention, a round has one member.
//!
//! In the caller's task:
//!
//! - `builder`, `body`: what a program uses. `plan`: the birds and the key.
//! - `coordinator`: repeats attempts. `attempt`: runs the user's code. `attempt_error`: why an attempt has failed.
//! - `round_entry`: queues each attempt for a shared round, or begins one of its own.
//! - `unnamed_birds`: acquires the birds that the closure calls without having named them.
//! - `stopwatch`: measures the time of the user's code. `scope`: tells whether a task runs inside of a transaction.
//! - `part_receipts`: tells a repeat that a restore has discarded one bird's changes.
//!
//! A round, from its beginning to its commit:
//!
//! - `optimistic`: asks for all birds at once, if there is no contention. `try_breaker`: stops that while it often fails.
//! - `wait_queues`: where transactions queue for busy birds. `round_scheduler`: the task that serves one queue.
//! - `fairness`: keeps transactions that need a round of their own from holding up the others.
//! - `acquire`: acquires birds one after another. `queue_progress`: tells a busy bird from one that is stuck.
//! - `admission`: decides which queued transactions become members. `round_size`: how many there may be.
//! - `round_state`: the members' calls and outcomes. `round_birds`: which member may call which bird now.
//! - `round`: collects the birds' writes, and commits them. `group`: these writes in the committer's queue.
//! - `siblings`: lets them wait there for those of other rounds.
//! - `hold`: sends steps to a held bird. `lease_timer`: limits each wait, and renews the birds' leases.
//!
//! On the side of each bird:
//!
//! - `hold_request`: grants a hold. `keys`: looks up the idempotency keys of members.
//! - `held_birds`: delivers each step to its bird. `held_bird`: carries out the steps.
//! - `held_turns`: one turn for each member, and the write of all.
//! - `pending_write`: finds out whether that write was committed. `orphans`: the writes of birds that have died.
//! - `read_check`: ends a round that only reads.
//!
//! Every call must obey two rules of transactions, so these are in `engine::calls`: its `restriction` refuses a plain
//! call from the user's closure, and its `deferred_casts` keeps the casts of the closure and of held birds until the commit.
//!
//! All use `wire`, `members`, `limits` and `stats`. `nest_transactions` has what a nest keeps, and `operators`
//! reads it.

mod acquire;
mod admission;
mod attempt;
mod attempt_error;
pub(crate) mod body;
pub(crate) mod builder;
mod coordinator;
mod fairness;
mod group;
pub(super) mod held_bird;
mod held_birds;
mod held_turns;
mod hold;
pub(super) mod hold_request;
mod keys;
mod lease_timer;
mod limits;
mod members;
pub(super) mod nest_transactions;
pub(crate) mod operators;
mod optimistic;
pub(crate) mod orphans;
mod part_receipts;
mod pending_write;
mod plan;
mod queue_progress;
mod read_check;
mod round;
mod round_birds;
mod round_entry;
mod round_scheduler;
mod round_size;
mod round_state;
pub(crate) mod scope;
mod siblings;
mod stats;
mod stopwatch;
mod try_breaker;
mod unnamed_birds;
mod wait_queues;
pub(super) mod wire;
