//! Runs the demonstration, and compares its output with the README.

#[test]
fn all_nests_share_one_limit_and_fail_open_or_closed_as_set() {
    harness::assert_output(env!("CARGO_BIN_EXE_limiter"), include_str!("../README.md"));
}
