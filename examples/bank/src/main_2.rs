//! Release 2 of the bank. It has another type of state, and shares all other modules with `main.rs`.

mod account;
mod api;
#[path = "book_2.rs"]
mod book;
mod commands;
mod demo;
mod ledger;
mod sale;
mod transfer;

use std::process::ExitCode;

use flock_actix::Flock;

fn main() -> anyhow::Result<ExitCode> {
    commands::run(Flock::builder("bank").app_version("2"))
}
