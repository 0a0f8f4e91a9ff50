//! Counts the instructions of a call with callgrind, in the program `counted-calls`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use flock_faults::Store;
use flock_tests::cargo;

use super::database::Database;
use super::{Figures, Run, median};

/// The calls that the program has in flight between two nests. It makes only whole batches.
const BATCH: u64 = 256;

/// Each write waits for the disk, so its scenes make fewer calls.
const READS_PER_WRITE: u64 = 32;

pub(super) fn measure(run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let is_whole = run.calls > 0 && run.calls.is_multiple_of(BATCH);
    ensure!(is_whole, "--calls must be a multiple of {BATCH}");
    figures.heading = "instructions: ".into();
    run.progress.now("building the program");
    let program = build()?;
    let count = |scene: &str| {
        let rounds = run.repeat(&format!("{scene}, "), || per_call(&program, scene, run.calls))?;
        anyhow::Ok(median(&rounds, |count| *count))
    };
    let (remote, local) = (count("remote")?, count("local")?);
    let (read, method) = (count("durable")?, count("method")?);
    figures.at_most("a remote call", remote, 5200.0);
    figures.at_most("a local call", local, 3050.0);
    figures.show("a local read of a durable bird", read);
    figures.at_most("a durable read ÷ a local call", read / local, 1.3);
    figures.show("the same read by a method", method);
    figures.at_most("a method ÷ a handler", method / read, 1.05);
    for (scene, what) in [("write", "a write with its commit"), ("keyed", "the same with a key")] {
        let calls = run.calls / READS_PER_WRITE;
        let rounds = run.repeat(&format!("{scene}, "), || per_call(&program, scene, calls))?;
        figures.show(what, median(&rounds, |count| *count));
    }
    Ok(())
}

/// `cargo measure` builds only `bench`, whose allocator counts and would add instructions.
fn build() -> Result<PathBuf> {
    let profile = if cfg!(debug_assertions) { "dev" } else { "release" };
    let options = ["--bin", "counted-calls", "--profile", profile];
    cargo::build(Path::new(env!("CARGO_MANIFEST_DIR")), "", options)
}

/// Runs the program with two numbers of calls. The difference leaves out its start and its end.
fn per_call(program: &Path, scene: &str, calls: u64) -> Result<f64> {
    let (short, long) = (total(program, scene, calls)?, total(program, scene, 3 * calls)?);
    Ok((long - short) / (2 * calls) as f64)
}

/// The instructions of all threads.
fn total(program: &Path, scene: &str, calls: u64) -> Result<f64> {
    let database = Database::new(Store::Sqlite)?;
    let file = database.folder.path().join("callgrind");
    // Valgrind runs one thread at a time. Without fair turns, the control thread would starve.
    let done = Command::new("valgrind")
        .args(["--tool=callgrind", "--fair-sched=yes", "--quiet"])
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(program)
        .args([scene, &calls.to_string(), &database.url()])
        .output()
        .context("cannot run `valgrind`")?;
    ensure!(done.status.success(), "{scene}: {}", String::from_utf8_lossy(&done.stderr));
    let profile = std::fs::read_to_string(file)?;
    let total = profile.lines().find_map(|line| line.strip_prefix("totals:"));
    Ok(total.context("callgrind has written no total")?.trim().parse()?)
}
