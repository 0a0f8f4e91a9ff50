//! Runs random scenarios for real nests on simulated hosts. Each scenario runs in its own process.
//!
//! Nests on simulated hosts need the feature `turmoil`. The other benches measure nests without
//! this feature, so the scenarios run in a separate program, `story`.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::simulate::{for_each, lock};
use super::{Bench, Options, Progress, Report, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "turmoil",
    what: "random scenarios for real nests on simulated hosts: invariants that fail",
    options: &[("--seeds", "50"), ("--first", "1")],
    run,
};

/// Every tenth seed is run twice, to check that both runs give the same trace.
const TWICE: u64 = 10;

/// Time-out for one scenario, which normally takes a second or two.
const PATIENCE: Duration = Duration::from_secs(300);

/// How often to check whether a scenario has ended.
const LOOK: Duration = Duration::from_millis(5);

/// Invariants whose violation means that a bird was lost, or exists after it was stopped.
const LOST: &[&str] = &["I5", "L3", "L4"];

/// Invariants whose violation means that a bird ran twice, or handled a message twice.
const DOUBLED: &[&str] = &["I1", "I10"];

#[derive(Serialize)]
struct Figures<'a> {
    seeds: u64,
    seconds: u64,
    violations: u64,
    first_violation: Option<&'a Violation>,
    lost: u64,
    doubled: u64,
    told_twice: u64,
    traces_differ: u64,
    did: Map<String, Value>,
}

/// The output of the program `story` for one scenario.
#[derive(Debug, Deserialize)]
struct ScenarioOutput {
    did: BTreeMap<String, u64>,
    broken: Option<Broken>,
    millis: u64,
    trace: String,
}

#[derive(Debug, Deserialize)]
struct Broken {
    invariant: String,
    what: String,
    at: u64,
}

#[derive(Clone, Debug, Serialize)]
struct Violation {
    seed: u64,
    invariant: String,
    what: String,
    at_s: f64,
}

/// The results of all scenarios together.
#[derive(Default)]
struct Sum {
    did: BTreeMap<String, u64>,
    millis: u64,
    /// The violations, by seed.
    violations: BTreeMap<u64, Violation>,
    twice: u64,
    differ: Vec<u64>,
    /// An error that kept a scenario from running.
    failed: Option<anyhow::Error>,
}

impl Sum {
    fn add(&mut self, seed: u64, output: ScenarioOutput) {
        for (event, times) in output.did {
            *self.did.entry(event).or_default() += times;
        }
        self.millis += output.millis;
        if let Some(Broken { invariant, what, at }) = output.broken {
            let at_s = Duration::from_millis(at).as_secs_f64();
            self.violations.insert(seed, Violation { seed, invariant, what, at_s });
        }
    }

    fn breaches_of(&self, invariants: &[&str]) -> u64 {
        let breaches = |violation: &&Violation| invariants.contains(&&*violation.invariant);
        self.violations.values().filter(breaches).count() as u64
    }
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (first, seeds): (u64, u64) = (options.get("--first")?, options.get("--seeds")?);
    progress.now("building the program `story`");
    let program = build()?;
    let sum = Mutex::new(Sum::default());
    let finished = AtomicU64::new(0);
    for_each(first..first.saturating_add(seeds), |seed| {
        let outcome = run_once_or_twice(&program, seed, seed % TWICE == first % TWICE);
        let mut sum = lock(&sum);
        match outcome {
            Ok((story, alike)) => {
                if let Some(Broken { invariant, what, at }) = &story.broken {
                    progress.note(format_args!("seed {seed}, {at} ms: {invariant}: {what}"));
                }
                sum.add(seed, story);
                sum.twice += u64::from(alike.is_some());
                sum.differ.extend((alike == Some(false)).then_some(seed));
            }
            Err(error) => sum.failed = Some(error),
        }
        let finished = finished.fetch_add(1, Ordering::Relaxed) + 1;
        progress.now(format_args!("{finished} of {seeds} scenarios"));
        sum.failed.is_none()
    });
    let sum = sum.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    match sum.failed {
        Some(error) => Err(error),
        None => Ok(report(seeds, &sum)),
    }
}

fn report(seeds: u64, sum: &Sum) -> Report {
    let violations = sum.violations.len() as u64;
    let first = sum.violations.values().next();
    let (lost, doubled) = (sum.breaches_of(LOST), sum.breaches_of(DOUBLED));
    let (seconds, differ) = (sum.millis / 1000, sum.differ.len() as u64);
    let mut report = Report::new(&Figures {
        seeds,
        seconds,
        violations,
        first_violation: first,
        lost,
        doubled,
        told_twice: sum.twice,
        traces_differ: differ,
        did: sum.did.iter().map(|(event, times)| (event.clone(), (*times).into())).collect(),
    });
    report.row("seeds", thousands(seeds));
    report.row("simulated seconds", thousands(seconds));
    for (event, times) in &sum.did {
        report.promise(event, thousands(*times), "> 0", *times > 0);
    }
    report.promise("violations", thousands(violations), "0", violations == 0);
    report.promise("  birds lost or not stopped", thousands(lost), "0", lost == 0);
    report.promise("  birds or messages doubled", thousands(doubled), "0", doubled == 0);
    report.promise("scenarios run twice", thousands(sum.twice), "> 0", sum.twice > 0);
    report.promise("  with different traces", thousands(differ), "0", differ == 0);
    if let Some(Violation { seed, invariant, what, at_s }) = first {
        report.note(format!("seed {seed}, {at_s:.3} s: {invariant}: {what}"));
    }
    for seed in first.map(|violation| &violation.seed).into_iter().chain(&sum.differ) {
        report.note(format!(
            "for the trace of seed {seed}: cargo run --release -p flock-simulator --features turmoil --bin story -- {seed}"
        ));
    }
    report
}

/// Builds the program `story`. Returns its path.
fn build() -> anyhow::Result<PathBuf> {
    let options = "--release -p flock-simulator --features turmoil --bin story".split(' ');
    flock_tests::cargo::build(Path::new(env!("CARGO_MANIFEST_DIR")), ".", options)
}

/// Runs a scenario. With `twice`, runs it again and returns whether both traces were the same.
fn run_once_or_twice(
    program: &Path,
    seed: u64,
    twice: bool,
) -> anyhow::Result<(ScenarioOutput, Option<bool>)> {
    let output = run_scenario(program, seed)?;
    let alike = if twice { Some(run_scenario(program, seed)?.trace == output.trace) } else { None };
    Ok((output, alike))
}

/// The process of one scenario. It is killed when this value is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Both calls fail if the process has already ended, which is fine.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn run_scenario(program: &Path, seed: u64) -> anyhow::Result<ScenarioOutput> {
    let process = Command::new(program)
        .args([&seed.to_string(), "--json"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", program.display()))?;
    let mut process = KillOnDrop(process);
    let begun = Instant::now();
    // The output isn't read until the process has exited. This can't deadlock, because a line or
    // two won't fill the pipe.
    while process.0.try_wait()?.is_none() {
        if begun.elapsed() > PATIENCE {
            bail!("seed {seed}: the scenario didn't end in time");
        }
        std::thread::sleep(LOOK);
    }
    let (mut said, mut complaint) = (String::new(), String::new());
    process.0.stdout.take().map(|mut out| out.read_to_string(&mut said)).transpose()?;
    process.0.stderr.take().map(|mut err| err.read_to_string(&mut complaint)).transpose()?;
    serde_json::from_str(&said)
        .with_context(|| format!("seed {seed}: the scenario failed: {complaint}"))
}
