//! What jobs cost on PostgreSQL: beside DBOS, and while very many wait for a provider that is down.
//!
//! - `nest`: a child process with the orders, and their callers.
//! - `tenants`: limits, fairness and reports, on three nests. `tenant_birds` is a part of their program.

pub(crate) mod nest;
mod tenants;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use flock_faults::Store;
use flock_tests::cargo;
use harness::Process;

use self::nest::{Nest, Order, Speed};
use super::database::Database;
use crate::calls::meter::peak_mb;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "jobs",
    what: "orders of three jobs beside DBOS, backlogs, limits and reports; keeps its data in TMPDIR",
    options: &[
        ("--only", "orders,backlog,limits,tenants,reports"),
        ("--rounds", "5"),
        ("--seconds", "2"),
        ("--waiting", "1000000"),
    ],
    run,
};

const AT_ONCE: usize = 256;
const PATIENCE: Duration = Duration::from_secs(300);

/// The sizes of DBOS's pool that are tried. Its default is 10, and the server has 100 connections.
const POOLS: [u32; 4] = [10, 20, 40, 80];

/// How long other calls are timed, with and without a backlog. Two searches for failing work fit into it.
const OUTAGE: Duration = Duration::from_secs(12);

/// The orders whose rows are real. The others are copies of one of them.
const PLACED: u64 = 1000;

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let mut figures = Figures::default();
    for part in options.text("--only").split(',') {
        figures.heading = format!("{part}: ");
        match part {
            "orders" => orders(options, progress, &mut figures)?,
            "backlog" => backlog(options.get("--waiting")?, progress, &mut figures)?,
            "limits" => tenants::limits(options, progress, &mut figures)?,
            "tenants" => tenants::tenants(options.get("--waiting")?, progress, &mut figures)?,
            "reports" => tenants::reports(options, progress, &mut figures)?,
            _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
        }
    }
    Ok(figures.into_report())
}

struct Dbos(Process);

impl Dbos {
    fn start(program: &Path, database: &Database, pool: u32) -> Result<Self> {
        let mut process = Process::start(&mut Command::new(program))?;
        process.tell(&(database.url(), pool))?;
        process.next_line(PATIENCE).context("DBOS didn't start")?;
        Ok(Self(process))
    }

    fn orders(&mut self, at_once: usize, span: Duration) -> Result<Speed> {
        self.0.ask(&(at_once, span.as_secs_f64()), PATIENCE)
    }
}

fn orders(options: &Options, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let rounds = options.get::<std::num::NonZero<usize>>("--rounds")?.get();
    let span = options.seconds("--seconds")?;
    progress.now("building DBOS");
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers/dbos");
    let program = cargo::build(&package, "peers", ["--release"])?;
    let (database, mut best) = (Database::new(Store::Postgres)?, (0.0, 0));
    for pool in POOLS {
        progress.now(format_args!("DBOS with {pool} connections"));
        let mut dbos = Dbos::start(&program, &database, pool)?;
        dbos.orders(AT_ONCE, span / 2)?;
        let Speed(per_second, _) = dbos.orders(AT_ONCE, span)?;
        best = if per_second > best.0 { (per_second, pool) } else { best };
    }
    let (mut dbos, mut nest) = (Dbos::start(&program, &database, best.1)?, Nest::start(&database)?);
    figures.show("connections with which DBOS is fastest", best.1.into());
    for at_once in [AT_ONCE, 1] {
        let mut round = || Ok((nest.ask(&Order::Buy(at_once, span))?, dbos.orders(at_once, span)?));
        progress.now(format_args!("{at_once} at a time"));
        round()?;
        let rounds: Vec<(Speed, Speed)> = (0..rounds).map(|_| round()).collect::<Result<_>>()?;
        if at_once == 1 {
            figures.show("ms for one order at a time (p50)", median(&rounds, |round| round.0.1));
            figures.show("the same with DBOS", median(&rounds, |round| round.1.1));
            figures.at_most(
                "one at a time ÷ DBOS",
                median(&rounds, |round| round.0.1 / round.1.1),
                1.2,
            );
        } else {
            figures.show("orders per second, 256 at a time", median(&rounds, |round| round.0.0));
            figures.show("orders per second with DBOS", median(&rounds, |round| round.1.0));
            figures.at_least(
                "orders per second ÷ DBOS",
                median(&rounds, |round| round.0.0 / round.1.0),
                3.5,
            );
        }
    }
    drop(dbos);
    let transactions = || database.number("SELECT txid_current()");
    let (before, ()) = (transactions()?, nest.ask(&Order::BuyExactly(PLACED))?);
    // Placing the order takes a commit, too. The nest's own row takes a few.
    let per_step = ((transactions()? - before) as f64 / PLACED as f64 - 1.0) / 3.0;
    figures.at_most("commits for a step that succeeds", (per_step * 100.0).round() / 100.0, 1.0);
    Ok(())
}

/// What a backlog does to a nest.
struct Burden {
    peak_mb: f64,
    p99_ms: f64,
    finished_per_second: f64,
}

fn backlog(waiting: u64, progress: &Progress, figures: &mut Figures) -> Result<()> {
    ensure!(waiting >= 20 * PLACED, "--waiting must be at least {}", 20 * PLACED);
    progress.now("other calls without a backlog");
    let empty = Database::new(Store::Postgres)?;
    let normal: f64 = Nest::start(&empty)?.ask(&Order::TimeOtherCalls(OUTAGE))?;
    drop(empty);
    figures.show("ms for other calls without a backlog (p99)", normal);
    let mut peaks = Vec::new();
    for jobs in [waiting / 10, waiting] {
        progress.now(format_args!("{} jobs wait", thousands(jobs)));
        let Burden { peak_mb, p99_ms, finished_per_second } = outage(jobs)?;
        let what = |text| format!("{} jobs: {text}", thousands(jobs));
        figures.show(&what("peak MB of the nest while they wait"), peak_mb);
        figures.at_most(&what("p99 of other calls ÷ without a backlog"), p99_ms / normal, 2.0);
        figures.show(&what("finished per second afterwards"), finished_per_second);
        peaks.push(peak_mb);
    }
    figures.at_most("peak MB, ten times as many jobs", peaks[1] / peaks[0], 1.1);
    Ok(())
}

fn outage(jobs: u64) -> Result<Burden> {
    let database = Database::new(Store::Postgres)?;
    let mut nest = Nest::start(&database)?;
    nest.ask::<()>(&Order::Queue(PLACED))?;
    nest.ask::<()>(&Order::Leave)?;
    database.copy_last_waiting_row("invoice", PLACED..jobs)?;
    let left = || database.number("SELECT count(*) FROM flock_birds WHERE wake_at IS NOT NULL");
    ensure!(left()?.cast_unsigned() == jobs, "not all jobs wait");

    let mut nest = Nest::start(&database)?;
    let p99_ms = nest.ask(&Order::TimeOtherCalls(OUTAGE))?;
    let (peak_mb, begun) = (peak_mb(nest.pid())?, Instant::now());
    nest.ask::<()>(&Order::Recover(jobs))?;
    let finished_per_second = jobs as f64 / begun.elapsed().as_secs_f64();
    nest.ask::<()>(&Order::Leave)?;
    ensure!(left()? == 0, "jobs are left");
    Ok(Burden { peak_mb, p99_ms, finished_per_second })
}
