//! Runs the demonstration, and compares its output with the README.

#[test]
fn a_client_gets_each_price_once_while_nests_are_killed() {
    harness::assert_output(env!("CARGO_BIN_EXE_ticker"), include_str!("../README.md"));
}
