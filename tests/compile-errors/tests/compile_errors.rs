//! Each mistake in the use of the macros is a compiler error at the user's line, with the remedy.
//!
//! After a change, run this with `TRYBUILD=overwrite`, and read the difference in the `.stderr` files.

use std::io::Write as _;
use std::process::Command;

#[test]
fn the_compiler_points_at_each_mistake_and_names_the_remedy() {
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".into());
    let version = Command::new(rustc).arg("--version").output().expect("rustc runs").stdout;
    let expected = concat!("rustc ", env!("CARGO_PKG_RUST_VERSION"));
    if version.starts_with(expected.as_bytes()) {
        trybuild::TestCases::new().compile_fail("tests/programs/*.rs");
    } else {
        // Not `eprintln!`, whose output the test runner hides.
        let mut terminal = std::io::stderr();
        writeln!(terminal, "SKIPPED: the expected errors are worded as by {expected}").unwrap();
    }
}
