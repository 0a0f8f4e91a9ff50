//! Ensures that benches measure fully optimised code. `--release` isn't enough, because this
//! workspace's `release` profile turns most optimisation off.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// Set in the rebuilt program's environment, to prevent an endless series of rebuilds.
const REBUILT: &str = "FLOCK_BENCH_REBUILT";

/// Replaces this process with a fully optimised build, passing the same arguments. Does nothing if
/// this build is already fully optimised.
pub(super) fn ensure_optimized() -> anyhow::Result<()> {
    let level = env!("FLOCK_OPT_LEVEL");
    if level == "3" {
        return Ok(());
    }
    ensure!(
        std::env::var_os(REBUILT).is_none(),
        "the profile `optimized` has opt-level {level}, but benches need 3"
    );
    eprintln!("bench: this build has opt-level {level}; running `cargo measure` instead");
    let features = if cfg!(feature = "http") { "http" } else { "" };
    let mut rebuilt = cargo_run("bench", features);
    rebuilt.args(std::env::args_os().skip(1)).env(REBUILT, "1");
    Err(rebuilt.exec()).context("cannot run cargo")
}

/// The command that builds a program of this package with full optimisation, and runs it.
pub(super) fn cargo_run(program: &str, features: &str) -> Command {
    let mut cargo = flock_tests::cargo::program();
    cargo.args(["run", "--profile", "optimized", "--manifest-path", env!("CARGO_MANIFEST_PATH")]);
    cargo.args(["--bin", program, "--features", features, "--"]);
    cargo
}
