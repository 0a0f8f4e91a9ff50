//! Transactions across birds that keep lists and money, and a checker for their history.
//!
//! Each operation appends its id to the lists of its birds, and answers with what it has seen of them. The
//! stored lists then give the order of all writes, and so the dependencies among the operations.
//!
//! A test adds the birds with [`add_to`], runs each [`Operation::random`] with [`execute`], and keeps a
//! [`Record`] of it. It may run an operation again. Meanwhile it samples [`sum`], and follows some purses.
//! After the faults, it repeats [`settled`] until that succeeds, and calls [`check`].

mod birds;
mod checker;
mod client;
mod dependencies;
mod history;
#[cfg(test)]
mod tests;

pub use birds::{Purse, Till, VIEW, add_to};
pub use checker::{Anomaly, check};
pub use client::{execute, settled, sum};
pub use history::{Action, History, Operation, Outcome, PURSES, Record, Settled, Transfer};
