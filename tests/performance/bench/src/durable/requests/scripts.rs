//! The bench `pgbench`: that program's three built-in scripts as birds, beside the program itself.
//!
//! - `bank`: the scripts with Flock.

mod bank;

use std::num::NonZero;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::spawn_blocking;

use self::bank::Bank;
use super::scenes::{CALLERS, keep_calling};
use super::sides::{Side, in_turns};
use super::{distance, start_server};
use crate::durable::pgbench::Pgbench;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "pgbench",
    what: "the scripts of pgbench as birds, beside pgbench itself; keeps its data in TMPDIR",
    options: &[
        ("--only", "tpcb-like,simple-update,select-only"),
        ("--scale", "1"),
        ("--existing", ""),
        ("--far", ""),
        ("--rounds", "3"),
        ("--seconds", "4"),
        ("--nests", "3"),
    ],
    run,
};

/// In each round, `pgbench` gets the best of these.
const CLIENTS: [u64; 3] = [4, 16, 64];

#[derive(Clone, Copy)]
enum Script {
    TpcbLike,
    SimpleUpdate,
    SelectOnly,
}

#[derive(Clone, Copy)]
struct Plan {
    /// The number of branches.
    scale: u64,
    /// Whether all accounts are created first, and stay awake.
    has_accounts: bool,
    is_far: bool,
    rounds: usize,
    span: Duration,
    nests: usize,
}

struct Contest {
    plan: Plan,
    url: String,
    bank: Bank,
    pgbench: Pgbench,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let scripts = options.text("--only").split(',').map(Script::named);
    let scripts = scripts.collect::<Result<Vec<_>, _>>()?;
    let scale = options.get::<NonZero<u64>>("--scale")?.get();
    let plan = Plan {
        scale,
        has_accounts: scale == 1 || options.is_given("--existing"),
        is_far: options.is_given("--far"),
        rounds: options.get::<NonZero<usize>>("--rounds")?.get(),
        span: Duration::from_secs(options.get::<NonZero<u64>>("--seconds")?.get()),
        nests: options.get::<NonZero<usize>>("--nests")?.get(),
    };
    progress.now("opening the accounts");
    let (database, url) = start_server()?;
    let pgbench = Pgbench::of(&database)?;
    pgbench.initialize(&url, plan.scale)?;
    let url = if plan.is_far { distance::add_to(&url)? } else { url };
    actix::System::new().block_on(async {
        let bank = Bank::open(&url, plan).await?;
        let contest = Contest { plan, url, bank, pgbench };
        let mut figures = Figures::default();
        for script in scripts {
            progress.now(script.name());
            contest.compare(script, &mut figures).await?;
        }
        contest.bank.audit_and_close().await?;
        Ok(figures.into_report())
    })
}

impl Contest {
    async fn compare(&self, script: Script, figures: &mut Figures) -> Result<()> {
        let rates = in_turns(self.plan.rounds, async |side| match side {
            Side::Flock => self.rate_of_flock(script).await,
            Side::Sql => self.rate_of_pgbench(script).await,
        })
        .await?;
        figures.heading = format!("{}: ", script.name());
        figures.show("Flock, per second", median(&rates, |(flock, _)| *flock));
        figures.show("pgbench, per second", median(&rates, |(_, pgbench)| *pgbench));
        let ratio = median(&rates, |(flock, pgbench)| flock / pgbench);
        match self.plan.reference_ratio(script) {
            Some(reference) => figures.rate_ratio("Flock ÷ pgbench", ratio, reference),
            None => figures.show("Flock ÷ pgbench", ratio),
        }
        Ok(())
    }

    async fn rate_of_flock(&self, script: Script) -> Result<f64> {
        let begun = Instant::now();
        let count =
            keep_calling(CALLERS, self.plan.span, async |_| self.bank.serve(script).await).await?;
        Ok(count as f64 / begun.elapsed().as_secs_f64())
    }

    async fn rate_of_pgbench(&self, script: Script) -> Result<f64> {
        let pgbench = self.pgbench.clone();
        let url = self.url.clone();
        let span = self.plan.span;
        let script = format!("--builtin={}", script.name());
        let better =
            move |best, clients| Ok(pgbench.per_second(&url, &script, clients, span)?.max(best));
        spawn_blocking(move || CLIENTS.into_iter().try_fold(0.0, better)).await?
    }
}

impl Plan {
    /// The best ratio to `pgbench` so far, for the plans that `docs/internals/benchmarks.md` lists.
    const fn reference_ratio(self, script: Script) -> Option<f64> {
        if self.nests != 3 {
            return None;
        }
        match (script, self) {
            (Script::TpcbLike, Self { scale: 1, is_far: false, .. }) => Some(1.4),
            (Script::TpcbLike, Self { scale: 1, is_far: true, .. }) => Some(11.0),
            (Script::TpcbLike, Self { scale: 10, is_far: false, has_accounts, .. }) => {
                Some(if has_accounts { 0.84 } else { 0.57 })
            }
            (Script::SimpleUpdate, Self { scale: 1, is_far: false, .. }) => Some(3.3),
            (Script::SelectOnly, Self { scale: 1, is_far: false, .. }) => Some(3.8),
            _ => None,
        }
    }
}

impl Script {
    fn named(name: &str) -> Result<Self, Misuse> {
        let all = [Self::TpcbLike, Self::SimpleUpdate, Self::SelectOnly];
        let known = all.into_iter().find(|script| script.name() == name);
        known.ok_or_else(|| Misuse(format!("--only: unknown script: {name}")))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::TpcbLike => "tpcb-like",
            Self::SimpleUpdate => "simple-update",
            Self::SelectOnly => "select-only",
        }
    }
}
