//! Transactions across birds. The simulator tries them under faults.
//!
//! - `purse`: the birds of these tests.
//! - `together`: what commits, what is undone, and keys.
//! - `uncontended`: what a transaction costs if it meets no other.
//! - `claims`: unique values. `owners`: the claims that birds own.
//! - `queries`: closures that read the store.
//! - `waits`: nothing hangs. `mistakes`: what is refused.
//! - `escapes`: nothing gets past an undoing, an erasure or a restore.
//! - `neighbours`: one bird's trouble spares the others. `blame`: whose time counts.
//! - `shop`: scripts that share a round. `rounds`: what each member keeps. `culprits`: members in trouble.
//!   `crowds`: many callers on one bird.
//! - `found`: birds that weren't named. `misses`: such birds when they aren't free.

mod blame;
mod claims;
mod crowds;
mod culprits;
mod escapes;
mod found;
mod misses;
mod mistakes;
mod neighbours;
mod owners;
mod purse;
mod queries;
mod rounds;
mod shop;
mod together;
mod uncontended;
mod waits;
