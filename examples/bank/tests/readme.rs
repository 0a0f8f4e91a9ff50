//! Runs the demonstration, and compares its output with the README.

#[test]
fn every_balance_is_right_to_the_cent_after_a_cut_and_a_kill() {
    if harness::Postgres::is_installed() {
        harness::assert_output(env!("CARGO_BIN_EXE_bank"), include_str!("../README.md"));
    }
}
