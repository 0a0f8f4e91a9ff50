//! Transactions across birds. `docs/internals/transactions.md` explains the protocol.
//!
//! Each attempt at a transaction is a *member* of a *round*, which holds birds and commits once. Without
//! contention it is the only member.
//!
//! In the caller's task:
//!
//! - `builder`, `body`: what a program uses. `plan`: the birds and the key.
//! - `coordinator`: repeats attempts. `joining`: finds a round for each. `attempt`: runs the user's code.
//! - `finding`: gets the birds that weren't named.
//! - `stopwatch`: the time of that code. `scope`: what the current task is within.
//! - `parts`: tells a repeat that a restore has discarded one bird's changes.
//!
//! The way of a round:
//!
//! - `lobby`: where transactions queue for busy birds. `usher`: the task that serves one queue.
//! - `precedence`: keeps those that go alone from holding up the others.
//! - `optimistic`: tries all birds of a transaction that meets no other. `try_breaker`: stops that while it often fails.
//! - `taking`: waits for birds. `queues`: tells a bird that is in demand from one that is stuck.
//! - `seating`: tries the members' other birds, and looks up their keys. `round_size`: how many it admits.
//! - `roster`: the members and their fates. `places`: which member may call which bird.
//! - `round`: commits the birds' writes. `group`: these writes in the committer's queue.
//! - `siblings`: when they wait there for those of other rounds.
//! - `hold`: reaches a held bird. `pacer`: bounds each wait, and renews the birds' leases.
//!
//! On the side of each bird:
//!
//! - `wanted`: grants a hold. `keys`: looks up the keys of members.
//! - `held_bird`: carries out the steps. `held_turns`: one turn for each member, and the write of all.
//! - `proposal`: finds out what has become of that write. `orphans`: the writes of birds that have died.
//! - `held_back`: what its methods send to durable birds. `read_check`: the end of a round that only reads.
//! - `desk`: passes steps to the held birds on a nest.
//!
//! All use `wire`, `members`, `limits` and `stats`. `nest_transactions` has what a nest keeps, and `operators`
//! reads it.

mod attempt;
pub(crate) mod body;
pub(crate) mod builder;
mod coordinator;
mod desk;
mod finding;
mod group;
pub(crate) mod held_back;
pub(super) mod held_bird;
mod held_turns;
mod hold;
mod joining;
mod keys;
mod limits;
mod lobby;
mod members;
pub(super) mod nest_transactions;
pub(crate) mod operators;
mod optimistic;
pub(crate) mod orphans;
mod pacer;
mod parts;
mod places;
mod plan;
mod precedence;
mod proposal;
mod queues;
mod read_check;
mod roster;
mod round;
mod round_size;
pub(crate) mod scope;
mod seating;
mod siblings;
mod stats;
mod stopwatch;
mod taking;
mod try_breaker;
mod usher;
pub(super) mod wanted;
pub(super) mod wire;
