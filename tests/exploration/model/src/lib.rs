//! A model checker for the rules by which nests agree on who runs a bird.
//!
//! The model covers how nests agree on the members, and how they move, start and stop birds. It
//! follows the same rules as `flock-proto/src/nest`. Everything else is left out: there are no
//! bytes, no clocks, and no real hash ring. So a run with two or three nests and a few events has
//! few enough states to check all of them. This crate's `README.md` describes how to run
//! the model and what it has found.
//!
//! - `rules`: the names of the rules. Each can be switched off; the model must then find a
//!   violation.
//! - `config`: what may happen in a run: which nests join, leave or crash, and what users request.
//! - `scenes`: the configurations that every test run checks, and larger ones.
//! - `proofs`: for each rule, a configuration that fails without it.
//! - `mix`: the hash function for states.
//! - `state`: the data of a state.
//! - `register`: registry operations, and which records exist.
//! - `step`: one step of a nest. The rules are methods of `Step`, in the files `membership`,
//!   `views`, `seals`, `owners`, `birds`, `moving`, `states`, `requests`, `delegation`,
//!   `two_step_stop`, `quorum` and `late_ops`.
//! - `actions`: all steps that are possible in a state.
//! - `check`: the invariants.
//! - `space`: visits all states of a model.
//! - `search`: the initial state, and random runs.
//! - `show`: prints the steps that lead to a state.
//!
//! [`transactions`] and [`rounds`] are further models, which share only the search.

mod actions;
mod birds;
mod check;
mod config;
mod delegation;
mod late_ops;
mod membership;
mod mix;
mod moving;
mod owners;
mod proofs;
mod quorum;
mod register;
mod requests;
pub mod rounds;
mod rules;
mod scenes;
mod seals;
mod search;
mod show;
mod space;
mod state;
mod states;
mod step;
pub mod transactions;
mod two_step_stop;
mod views;

pub use actions::Action;
pub use config::{Config, Policy, Request, RequestKind, When};
pub use proofs::Proof;
pub use rules::{Rule, Rules};
pub use scenes::{large, scene, small, vast};
pub use search::{Model, Walked};
pub use space::{Broken, Found};
pub use state::{Budget, Card};
pub use step::Violation;
