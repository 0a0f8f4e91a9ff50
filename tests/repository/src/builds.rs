//! Checks that `cargo test` and `cargo test --workspace` share one build. A dependency with another feature
//! would be compiled again, and with it the library and all its tests.

use std::collections::BTreeSet;
use std::process::Command;

use crate::docs::root;

/// Each package that a test needs, with its features.
fn packages(options: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} with {f}"]).args(options);
    let output = cargo.current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_everyday_tests_need_the_same_features_as_all_tests() {
    let everyday = packages(&[]);
    let all = packages(&["--workspace"]);
    assert!(everyday.len() > 100, "only {everyday:?} were found");
    let different: Vec<_> = everyday.difference(&all).collect();
    assert!(
        different.is_empty(),
        "these have more features in the workspace; add those to tests/exploration/simulator/Cargo.toml: {different:#?}"
    );
}
