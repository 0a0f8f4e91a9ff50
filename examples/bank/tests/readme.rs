//! Runs the demonstration, and compares its output with the README.

use std::io::Write as _;

#[path = "../src/demo/postgres/programs.rs"]
mod programs;

#[test]
fn every_balance_is_right_to_the_cent_after_a_cut_and_a_kill() {
    if programs::find().is_none() {
        let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
        assert!(!required.contains("postgres"), "PostgreSQL is required, but isn't installed");
        // Write to stderr directly, because a passing test hides the output of `eprintln!`.
        let _ = writeln!(std::io::stderr(), "SKIPPED: PostgreSQL isn't installed");
        return;
    }
    harness::assert_output(env!("CARGO_BIN_EXE_bank"), include_str!("../README.md"));
}
