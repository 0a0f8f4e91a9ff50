//! Transactions across birds. The simulator tries them under faults.
//!
//! - `purse`: the birds of these tests.
//! - `together`: what commits, what is undone, and keys.
//! - `waits`: nothing hangs. `mistakes`: what is refused.

mod mistakes;
mod purse;
mod together;
mod waits;
