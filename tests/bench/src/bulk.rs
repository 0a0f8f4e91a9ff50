//! Starts many birds with one bulk call, and measures the time until every nest knows them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use flock_tests::protocol::{Bulk, Command};
use serde::Serialize;

use super::{Bench, Options, Progress, Report, median, nests, thousands};

pub(super) const BENCH: Bench = Bench {
    name: "bulk",
    what: "one call that starts many birds: time until all three real nests know them",
    options: &[("--names", "10000"), ("--times", "3")],
    run,
};

/// Every nest must know 10,000 new names within this many yardsticks.
const PROMISE: f64 = 0.5;

/// The timings of one bulk call that starts many birds, measured from the beginning of the call.
#[derive(Clone, Copy, Debug)]
pub struct Started {
    /// Time until the call returned and confirmed that all birds had started.
    pub acknowledged: Duration,
    /// Time until every nest knew every name.
    pub known: Duration,
}

#[derive(Serialize)]
struct Figures {
    names: usize,
    times: usize,
    acknowledged_s: f64,
    known_s: f64,
    known_worst_s: f64,
}

fn run(options: &Options, progress: &Progress) -> anyhow::Result<Report> {
    let (names, times): (usize, usize) = (options.get("--names")?, options.get("--times")?);
    let mut runs = Vec::new();
    for time in 1..=times.max(1) {
        progress.now(format_args!("{} names, {time} of {times}", thousands(names as u64)));
        runs.push(started(names)?);
    }
    let acknowledged = median(runs.iter().map(|run| run.acknowledged));
    let known = median(runs.iter().map(|run| run.known));
    let worst = runs.iter().map(|run| run.known).max().unwrap_or_default();
    let mut report = Report::new(&Figures {
        names,
        times,
        acknowledged_s: acknowledged.as_secs_f64(),
        known_s: known.as_secs_f64(),
        known_worst_s: worst.as_secs_f64(),
    });
    report.row("birds started by one call", thousands(names as u64));
    report.row("until the call returns", shown(acknowledged));
    if names == 10_000 {
        let (found, must, kept) =
            crate::yardstick::judge(known, crate::yardstick::measure(), PROMISE);
        report.promise("until every nest knows all names", found, must, kept);
    } else {
        report.row("until every nest knows all names", shown(known));
    }
    report.row("… the slowest run", shown(worst));
    report.note(format!("Medians of {times} runs, each with three new processes on the loopback."));
    Ok(report)
}

/// Launches three nest processes, then starts `names` birds with one bulk call. Returns the time
/// until all three nests knew every name.
pub fn bulk_known(names: usize) -> anyhow::Result<Duration> {
    Ok(started(names)?.known)
}

/// Like [`bulk_known`], but also returns how long the call itself took.
pub fn started(names: usize) -> anyhow::Result<Started> {
    let nests = nests(3)?;
    let names: Vec<String> = (1..=names).map(|n| format!("bird-{n:06}")).collect();
    let (known, knows) = std::sync::mpsc::channel();
    let waits = nests.all().map(|nest| nest.begin::<()>(Command::Await(names.len())));
    let waits: Vec<_> = waits.collect();
    let first = nests.all().next().context("three nests")?;
    let deadline = Duration::from_secs(30);
    let start = Command::StartMany { names: names.clone(), deadline, or_roll_back: false };

    let begun = Instant::now();
    let start = first.begin::<Bulk>(start);
    std::thread::scope(|scope| {
        // Wait for each nest on its own thread, so that one wait doesn't distort the timing of
        // another.
        for wait in waits {
            let known = known.clone();
            scope.spawn(move || {
                wait.wait();
                let _ = known.send(begun.elapsed());
            });
        }
        drop(known);
        let bulk = start.wait();
        let acknowledged = begun.elapsed();
        ensure!(
            bulk.failed.is_empty(),
            "some birds didn't start, the first: {:?}",
            bulk.failed.first()
        );
        ensure!(bulk.ok == names, "other birds than requested were started");
        let known = knows.iter().max().context("no nest knows the names")?;
        for nest in nests.all() {
            let birds: std::collections::BTreeMap<String, Option<String>> =
                nest.ask(Command::Birds);
            ensure!(birds.keys().eq(&names), "{} knows other names", nest.name());
        }
        Ok(Started { acknowledged, known })
    })
}

fn shown(time: Duration) -> String {
    format!("{:.3} s", time.as_secs_f64())
}
