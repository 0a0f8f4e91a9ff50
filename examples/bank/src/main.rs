//! A bank with one durable bird for each account. This is release 1, and `main_2.rs` is release 2.
//!
//! - `account`: the bird, which approves or declines payments, and takes deposits and credits.
//! - `transfer`: the transaction between two accounts.
//! - `sale`: many transactions that need the same birds.
//! - `book`: the bird's state.
//! - `ledger`: the lines of an account, and the tables in SQL.
//! - `api`: the HTTP handlers.
//! - `commands`: the command line, and the server.
//! - `demo`: transfers during partitions and `kill -9`, an audit, and a sale.

mod account;
mod api;
mod book;
mod commands;
mod demo;
mod ledger;
mod sale;
mod transfer;

use std::process::ExitCode;

use flock_actix::Flock;

fn main() -> anyhow::Result<ExitCode> {
    commands::run(Flock::builder("bank").app_version("1"))
}
