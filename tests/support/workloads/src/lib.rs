//! Durable birds that use all that a turn can do, and the checkers that judge them from outside.
//!
//! Two tests share this crate: `flock-faults` runs the birds in real processes, and `flock-simulator` on
//! simulated hosts. So nothing here reads the machine's clock, or keeps anything in a static.
//!
//! | birds | their calls | the checker |
//! |---|---|---|
//! | `clerks` have methods that fail | `filing` | `replay`: turns are whole or undone |
//! | `buyers` have jobs, which call the `provider` | `purchases` | `purchases`: jobs and provider agree |
//! | `views` of clerks and `tenants` | `views` | `queries`: views agree with answers and states |
//! | `deploys`: accounts in two builds | transfers | `deploys`: nobody notices a deploy or a rollback |
//! | `ledgers` have logs | calls, and rows of the inbox | `ledgers`: each commit is in the log once |
//! | `transactions`: purses and a till | transactions and calls | `transactions`: the history is serializable |
//!
//! - `list`: the lists of numbers that the birds keep. `followers`: follow these lists.
//! - `errors`: what an error says about its call.
//! - `marks`: what a nest remembers apart from its birds.
//! - `findings`: the rules, and the cases that break them.
#![allow(
    missing_docs,
    missing_debug_implementations,
    reason = "only the project's own tests use this crate"
)]

pub mod buyers;
pub mod clerks;
pub mod deploys;
pub mod errors;
pub mod filing;
pub mod findings;
pub mod followers;
pub mod ledgers;
pub mod list;
mod marks;
pub mod provider;
pub mod purchases;
pub mod queries;
pub mod replay;
pub mod tenants;
pub mod transactions;
pub mod views;
