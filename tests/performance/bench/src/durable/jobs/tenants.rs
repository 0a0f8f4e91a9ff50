//! The parts of the bench `jobs` with three nests, which are processes of the program `tenant-nest`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_faults::Store;
use flock_tests::cargo;
use harness::Process;

use crate::calls::meter::peak_mb;
use crate::durable::database::Database;
use crate::durable::jobs::{OUTAGE, PATIENCE};
use crate::figures::{Figures, median};
use crate::{Options, Progress, thousands};

/// The birds that each run one job after the other.
const WORKERS: u64 = 600;

/// The birds of the large tenant whose rows are real. The others are copies of one of them.
const PLACED: u64 = 100;
const SMALL_TENANTS: u64 = 10_000;
const STREAMS: u64 = 1000;

/// The time for the nests to agree, and for a load to begin or end.
const SETTLE: Duration = Duration::from_secs(1);

struct Nests(Vec<Process>);

impl Nests {
    fn start(program: &Path, database: &Database) -> Result<Self> {
        let start = |_| {
            let mut process = Process::start(&mut Command::new(program))?;
            process.tell(&database.url())?;
            process.next_line(PATIENCE).context("the nest didn't start")?;
            Ok(process)
        };
        let nests = Self((0..3).map(start).collect::<Result<_>>()?);
        sleep(SETTLE);
        Ok(nests)
    }

    fn ask(&mut self, order: &str, number: u64) -> Result<u64> {
        self.0[0].ask(&(order, number), PATIENCE)
    }

    fn ask_all(&mut self, order: &str, number: u64) -> Result<u64> {
        self.0.iter_mut().map(|nest| nest.ask::<u64>(&(order, number), PATIENCE)).sum()
    }

    /// Starts a load, and returns how fast it makes the nests count.
    fn per_second(&mut self, (order, birds): (&str, u64), span: Duration) -> Result<f64> {
        self.ask_all("go on", 1)?;
        self.ask(order, birds)?;
        sleep(SETTLE);
        let before = self.ask_all("count", 0)?;
        let begun = Instant::now();
        sleep(span);
        let per_second =
            (self.ask_all("count", 0)? - before) as f64 / begun.elapsed().as_secs_f64();
        self.ask_all("go on", 0)?;
        sleep(2 * SETTLE);
        Ok(per_second)
    }
}

fn program(progress: &Progress) -> Result<PathBuf> {
    progress.now("building the nests");
    cargo::build(Path::new(env!("CARGO_MANIFEST_DIR")), "", ["--release", "--bin", "tenant-nest"])
}

fn rounds(options: &Options) -> Result<std::ops::Range<usize>> {
    Ok(0..options.get::<std::num::NonZero<usize>>("--rounds")?.get())
}

/// What limits cost a type that doesn't reach them.
pub(super) fn limits(options: &Options, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let span = options.seconds("--seconds")?;
    let database = Database::new(Store::Postgres)?;
    let mut nests = Nests::start(&program(progress)?, &database)?;
    let mut round = || {
        progress.now("jobs with and without limits");
        Ok([
            nests.per_second(("plain", WORKERS), span)?,
            nests.per_second(("keyed", WORKERS), span)?,
        ])
    };
    round()?;
    let rounds: Vec<[f64; 2]> = rounds(options)?.map(|_| round()).collect::<Result<_>>()?;
    figures.show("jobs per second without limits", median(&rounds, |round| round[0]));
    figures.show("jobs per second with a key and limits", median(&rounds, |round| round[1]));
    figures.at_least(
        "with a key and limits ÷ without",
        median(&rounds, |round| round[1] / round[0]),
        0.4,
    );
    Ok(())
}

/// What one tenant's backlog does to the others.
pub(super) fn tenants(waiting: u64, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let program = program(progress)?;
    let mut peaks = Vec::new();
    for jobs in [waiting / 10, waiting] {
        progress.now(format_args!("{} jobs of one tenant wait", thousands(jobs)));
        let database = Database::new(Store::Postgres)?;
        let mut nests = Nests::start(&program, &database)?;
        nests.ask("large tenant", PLACED)?;
        nests.ask_all("leave", 0)?;
        drop(nests);
        database.copy_last_waiting_row("user", PLACED..jobs)?;

        let mut nests = Nests::start(&program, &database)?;
        nests.ask("small tenants", SMALL_TENANTS)?;
        let begun = Instant::now();
        let mut times = Vec::new();
        while begun.elapsed() < OUTAGE {
            times.push(nests.ask("time one tenant", times.len() as u64)? as f64 / 1e3);
            sleep(Duration::from_millis(50));
        }
        let what = |text| format!("{} jobs: {text}", thousands(jobs));
        figures.show(
            &what("ms until another tenant's job has ended (p50)"),
            median(&times, |time| *time),
        );
        figures.at_most(
            &what("the same, at most"),
            times.iter().copied().fold(0.0, f64::max),
            1000.0,
        );
        let peak = nests.0.iter().map(|nest| peak_mb(nest.pid())).sum::<Result<f64>>()?;
        figures.show(&what("peak MB of all nests"), peak);
        peaks.push(peak);
    }
    figures.at_most("peak MB, ten times as many jobs", peaks[1] / peaks[0], 1.2);
    Ok(())
}

/// How fast reports reach followers on another nest.
pub(super) fn reports(options: &Options, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let span = options.seconds("--seconds")?;
    let program = program(progress)?;
    let database = Database::new(Store::Postgres)?;
    let mut nests = Nests::start(&program, &database)?;
    nests.ask("follow", STREAMS)?;
    let round = |_| {
        progress.now("events and reports");
        Ok([
            nests.per_second(("publish", STREAMS), span)?,
            nests.per_second(("report", STREAMS), span)?,
        ])
    };
    let rounds: Vec<[f64; 2]> = rounds(options)?.map(round).collect::<Result<_>>()?;
    figures
        .show("events per second that birds publish themselves", median(&rounds, |round| round[0]));
    figures.show("reports per second", median(&rounds, |round| round[1]));
    figures.at_least("reports ÷ events", median(&rounds, |round| round[1] / round[0]), 0.22);
    Ok(())
}
