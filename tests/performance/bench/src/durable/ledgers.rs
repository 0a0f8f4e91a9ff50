//! What logs and the inbox cost, on both stores. `nest` is a child process with the birds and their callers.

pub(crate) mod nest;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use flock_faults::Store;

use self::nest::{Nest, Order, Timed, micros_now};
use super::child::FLOCK;
use super::database::Database;
use crate::calls::meter::peak_mb;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "ledgers",
    what: "long logs, and rows of the inbox, on SQLite and PostgreSQL; keeps its data in TMPDIR",
    options: &[
        ("--only", "logs,appends,latency,statement,backlog"),
        ("--rounds", "5"),
        ("--seconds", "1"),
        ("--items", "1000000"),
    ],
    run,
};

/// The rows of the part `latency`.
const SINGLE_ROWS: u64 = 200;

struct Run<'a> {
    store: Store,
    rounds: usize,
    span: Duration,
    items: u64,
    figures: &'a mut Figures,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let mut figures = Figures::default();
    for store in [Store::Sqlite, Store::Postgres] {
        for part in options.text("--only").split(',') {
            progress.now(format_args!("{part} on {store:?}"));
            figures.heading = format!("{store:?}, {part}: ");
            let mut run = Run {
                store,
                rounds: options.get::<std::num::NonZero<usize>>("--rounds")?.get(),
                span: options.seconds("--seconds")?,
                items: options.get("--items")?,
                figures: &mut figures,
            };
            match part {
                "logs" => run.logs()?,
                "appends" => run.appends()?,
                "latency" => run.latency()?,
                "statement" => run.statement()?,
                "backlog" => run.backlog()?,
                _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
            }
        }
    }
    Ok(figures.into_report())
}

impl Run<'_> {
    /// A long log beside a short one, and its erasure beside that of a tenth.
    fn logs(&mut self) -> Result<()> {
        let database = Database::new(self.store)?;
        let mut nest = Nest::start(&database)?;
        for (id, items) in [(0, 1000), (1, self.items), (2, self.items / 10)] {
            nest.ask::<()>(&Order::Fill { id, items })?;
        }
        for what in [Timed::Append, Timed::Read, Timed::Wake] {
            if let Timed::Wake = what {
                nest.ask::<()>(&Order::Leave)?;
                nest = Nest::start_sleepy(&database)?;
            }
            let round =
                |_| Ok([nest.ask(&Order::Time(what, 0))?, nest.ask(&Order::Time(what, 1))?]);
            let rounds: Vec<[f64; 2]> = (0..self.rounds).map(round).collect::<Result<_>>()?;
            self.figures
                .show(&format!("{what:?}, ms with 1,000 items"), median(&rounds, |it| it[0]));
            let ratio = median(&rounds, |it| it[1] / it[0]);
            self.figures.at_most(
                &format!("{what:?}, with {} ÷ that", thousands(self.items)),
                ratio,
                1.3,
            );
        }
        nest.ask::<()>(&Order::Leave)?;

        let mut peaks = Vec::new();
        for id in [2, 1] {
            let mut nest = Nest::start(&database)?;
            let normal: f64 = nest.ask(&Order::TimeOtherCalls(self.span))?;
            let (seconds, p99): (f64, f64) = nest.ask(&Order::Erase(id))?;
            peaks.push(peak_mb(nest.pid())?);
            nest.ask::<()>(&Order::Leave)?;
            if id == 1 {
                self.figures.show("seconds to erase the long log", seconds);
                self.figures.show("other calls' p99 meanwhile ÷ normal", p99 / normal);
            }
        }
        self.figures.at_most("peak MB of that erasure ÷ a tenth", peaks[1] / peaks[0], 1.2);
        Ok(())
    }

    fn appends(&mut self) -> Result<()> {
        let database = Database::new(self.store)?;
        let mut nest = Nest::start(&database)?;
        let mut change = |appends| nest.ask(&Order::Change { appends, span: self.span });
        change(true)?;
        let round = |_| Ok([change(false)?, change(true)?]);
        let rounds: Vec<[f64; 2]> = (0..self.rounds).map(round).collect::<Result<_>>()?;
        self.figures.show("changes per second", median(&rounds, |it| it[0]));
        let least = if self.store == Store::Sqlite { 0.1 } else { 0.3 };
        self.figures.at_least(
            "with an append ÷ without",
            median(&rounds, |it| it[1] / it[0]),
            least,
        );
        Ok(())
    }

    /// The time begins before the SQL client connects.
    fn latency(&mut self) -> Result<()> {
        let database = Database::new(self.store)?;
        let mut nest = Nest::start(&database)?;
        for id in 0..SINGLE_ROWS {
            let row = format!(r#"'account-{id}', 'arrive', '{{"sent": {}}}'"#, micros_now());
            database.execute(&format!("INSERT INTO flock_inbox_{FLOCK} VALUES ({row})"))?;
            sleep(Duration::from_millis(37));
        }
        await_empty(&database)?;
        self.figures.at_most("ms from a row to its method (p99)", nest.ask(&Order::Delays)?, 300.0);
        Ok(())
    }

    /// Each call or row creates a bird.
    fn statement(&mut self) -> Result<()> {
        let birds = self.items / 10;
        let database = Database::new(self.store)?;
        let keyed: f64 = Nest::start(&database)?.ask(&Order::CreditWithKeys(birds))?;
        let database = Database::new(self.store)?;
        let mut nest = Nest::start(&database)?;
        let normal: f64 = nest.ask(&Order::TimeOtherCalls(3 * self.span))?;
        let begun = Instant::now();
        database.execute(&insert(birds, birds))?;
        let p99: f64 = nest.ask(&Order::TimeOtherCallsUntil(birds))?;
        let per_second = birds as f64 / begun.elapsed().as_secs_f64();
        self.figures.show("keyed calls per second, 256 at a time", keyed);
        self.figures.at_least(
            &format!("{} rows ÷ that", thousands(birds)),
            per_second / keyed,
            0.22,
        );
        self.figures.show("ms for other calls without rows (p99)", normal);
        self.figures.at_most("other calls' p99 meanwhile ÷ that", p99 / normal, 8.0);
        Ok(())
    }

    /// The nest delivers the same number of rows to the same 1,000 birds, from backlogs of two sizes.
    fn backlog(&mut self) -> Result<()> {
        let mut peaks = Vec::new();
        for rows in [self.items / 10, self.items] {
            let database = Database::new(self.store)?;
            Nest::start(&database)?.ask::<()>(&Order::Leave)?;
            database.execute(&insert(rows, 1000))?;
            let mut nest = Nest::start(&database)?;
            let begun = Instant::now();
            nest.ask::<f64>(&Order::TimeOtherCallsUntil(self.items / 20))?;
            let per_second = (self.items / 20) as f64 / begun.elapsed().as_secs_f64();
            self.figures
                .show(&format!("rows per second while {} wait", thousands(rows)), per_second);
            peaks.push(peak_mb(nest.pid())?);
        }
        self.figures.at_most("peak MB, ten times as many rows", peaks[1] / peaks[0], 1.2);
        Ok(())
    }
}

fn insert(rows: u64, birds: u64) -> String {
    format!(
        r#"INSERT INTO flock_inbox_{FLOCK} (bird, method, args)
           WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {rows})
           SELECT 'account-' || (n % {birds}), 'credit', '{{"cents": 1}}' FROM numbers"#
    )
}

fn await_empty(database: &Database) -> Result<()> {
    while database.number("SELECT count(*) FROM flock_inbox")? > 0 {
        sleep(Duration::from_millis(100));
    }
    Ok(())
}
