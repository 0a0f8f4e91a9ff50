//! Runs the demonstration, and compares its output with the README.

use std::process::Command;

use harness::{Postgres, assert_output_of};

const README: &str = include_str!("../README.md");

fn bank() -> Command {
    Command::new(env!("CARGO_BIN_EXE_bank"))
}

#[test]
fn every_balance_is_right_to_the_cent_after_a_cut_and_kills_on_sqlite() {
    assert_output_of(bank().env_remove("DATABASE_URL"), README);
}

#[test]
fn every_balance_is_right_to_the_cent_after_a_cut_and_kills_on_postgres() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        assert_output_of(bank().env("DATABASE_URL", server.url()), README);
        let again = bank().env("DATABASE_URL", server.url()).output().unwrap();
        assert!(String::from_utf8_lossy(&again.stderr).contains("needs an empty database"));
    }
}
