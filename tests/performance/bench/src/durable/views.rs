//! What views cost: changes, pages and fills, beside birds without a view and an ordinary table.
//!
//! - `nest`: a child process with the orders, and their callers. `table`: the ordinary table.

pub(crate) mod nest;
mod table;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flock_faults::Store;

use self::nest::{Change, Nest, Order, PLAIN, WITH_VIEW};
use self::table::Table;
use super::database::Database;
use super::{name_of, stores};
use crate::calls::meter::peak_mb;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "views",
    what: "changes, pages and fills of a view, beside an ordinary table; keeps its data in TMPDIR",
    options: &[
        ("--only", "changes,large"),
        ("--stores", "sqlite,postgres"),
        ("--rounds", "5"),
        ("--seconds", "1"),
        ("--birds", "20000"),
        ("--rows", "1000000"),
    ],
    run,
};

/// The table gets the best of these. The birds have as many callers as the last.
const CONNECTIONS: [u32; 5] = [1, 4, 16, 32, 64];

const PAGE: usize = 50;
const PAGES_PER_ROUND: u32 = 500;

/// How long other calls are timed without a fill.
const QUIET: Duration = Duration::from_secs(6);

struct Run<'a> {
    store: Store,
    rounds: usize,
    progress: &'a Progress,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let (mut figures, rounds) =
        (Figures::default(), options.get::<std::num::NonZero<usize>>("--rounds")?.get());
    for part in options.text("--only").split(',') {
        for store in stores(options)? {
            let run = Run { store, rounds, progress };
            figures.heading = format!("{}: ", name_of(store));
            match part {
                "changes" => run.changes(
                    options.get("--birds")?,
                    options.seconds("--seconds")?,
                    &mut figures,
                )?,
                "large" => run.large(options.get("--rows")?, &mut figures)?,
                _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
            }
        }
    }
    Ok(figures.into_report())
}

/// The key of an order. Neighbours are far apart, and each move is to a random place.
fn key(id: u32, moves: u32) -> i64 {
    (i64::from(id) + i64::from(moves) * 1_000_003) * 2_654_435_761 % (1 << 32)
}

/// Where the page with this number begins. Enough rows follow.
fn page_start(number: u32) -> i64 {
    key(number, 7) / 10 * 9
}

impl Run<'_> {
    fn changes(&self, birds: u32, span: Duration, figures: &mut Figures) -> Result<()> {
        self.progress.now(format_args!("{}changes", figures.heading));
        let (table, mut best) = (Table::new(self.store, birds)?, (0.0, 0));
        for connections in CONNECTIONS {
            let rate = table.updates_per_second(connections, span)?;
            best = if rate > best.0 { (rate, connections) } else { best };
        }
        let databases = [Database::new(self.store)?, Database::new(self.store)?];
        let (mut plain, mut viewed) =
            (Nest::in_role(PLAIN, &databases[0])?, Nest::in_role(WITH_VIEW, &databases[1])?);
        let mut round = || {
            let [visits, moves] =
                [Change::Visit, Change::Move].map(|it| Order::Change(it, birds, span));
            Ok([
                plain.ask(&visits)?,
                viewed.ask(&visits)?,
                viewed.ask(&moves)?,
                table.updates_per_second(best.1, span)?,
            ])
        };
        round()?;
        let rounds: Vec<[f64; 4]> = (0..self.rounds).map(|_| round()).collect::<Result<_>>()?;
        figures.show("changes per second without a view", median(&rounds, |it| it[0]));
        figures.at_least(
            "changes that leave the rows alone ÷ those",
            median(&rounds, |it| it[1] / it[0]),
            0.6,
        );
        figures.show("connections with the most UPDATEs", best.1.into());
        figures.show("UPDATEs per second", median(&rounds, |it| it[3]));
        figures.show("changes per second that move a row", median(&rounds, |it| it[2]));
        figures.at_least(
            "changes that move a row ÷ UPDATEs",
            median(&rounds, |it| it[2] / it[3]),
            0.7,
        );
        Ok(())
    }

    fn large(&self, rows: u32, figures: &mut Figures) -> Result<()> {
        ensure!(rows >= 10_000, "--rows must be at least 10000");
        let birds = rows / 10;
        let database = self.stored_orders(birds)?;
        let mut idle = Nest::in_role(WITH_VIEW, &database)?;
        let seconds: f64 = idle.ask(&Order::TimeFill)?;
        figures.show("birds that an idle nest fills per second", f64::from(birds) / seconds);
        drop((idle, database));

        let (mut small, mut large) = (self.fill(rows / 10, figures)?, self.fill(rows, figures)?);
        figures.at_most("peak MB, ten times as many birds", large.peak_mb / small.peak_mb, 1.1);
        figures.at_least(
            "rate of the fill, ten times as many birds",
            large.rate / small.rate,
            0.65,
        );
        let table = Table::new(self.store, rows)?;
        let round = |round| {
            let pages = round * PAGES_PER_ROUND..(round + 1) * PAGES_PER_ROUND;
            let order = Order::ReadPages(pages.clone());
            Ok([large.nest.ask(&order)?, small.nest.ask(&order)?, table.page_ms(pages)?])
        };
        let rounds: Vec<[f64; 3]> = (0..).take(self.rounds).map(round).collect::<Result<_>>()?;
        figures.show("ms for a page of 50 (p50)", median(&rounds, |it| it[0]));
        figures.at_most("a page ÷ one from the table", median(&rounds, |it| it[0] / it[2]), 4.0);
        figures.at_most(
            "a page ÷ among a tenth of the rows",
            median(&rounds, |it| it[0] / it[1]),
            1.3,
        );
        Ok(())
    }

    fn stored_orders(&self, birds: u32) -> Result<Database> {
        let database = Database::new(self.store)?;
        let mut plain = Nest::in_role(PLAIN, &database)?;
        plain.ask::<f64>(&Order::Change(Change::Visit, 1, Duration::ZERO))?;
        // The others are copies of the first. A real slot is a hash of the name, and plays no part here.
        database.execute(&format!(
            "{} INSERT INTO flock_birds (flock, name, species, stamp, status, slot, record)
             SELECT flock, 'order-' || n, species, stamp, status, n % 256, record FROM flock_birds, numbers WHERE n > 0",
            table::numbers(birds)
        ))?;
        table::settle(&database)?;
        plain.ask::<()>(&Order::Leave)?;
        Ok(database)
    }

    fn fill(&self, birds: u32, figures: &mut Figures) -> Result<Filled> {
        let what = |text| format!("{} birds: {text}", thousands(birds.into()));
        self.progress.now(format_args!("{}{}", figures.heading, what("filling")));
        let database = self.stored_orders(birds)?;
        let mut plain = Nest::in_role(PLAIN, &database)?;
        let normal: f64 = plain.ask(&Order::TimeOtherCalls(QUIET))?;
        plain.ask::<()>(&Order::Leave)?;

        let (mut nest, begun) = (Nest::in_role(WITH_VIEW, &database)?, Instant::now());
        let p99: f64 = nest.ask(&Order::TimeOtherCallsUntilFilled)?;
        let (rate, peak_mb) =
            (f64::from(birds) / begun.elapsed().as_secs_f64(), peak_mb(nest.pid())?);
        ensure!(
            database.number("SELECT count(*) FROM bench_orders")? == i64::from(birds),
            "rows are missing"
        );
        table::settle(&database)?;
        figures.show(&what("filled per second"), rate);
        figures.show(&what("peak MB of the nest"), peak_mb);
        figures.show(&what("ms for other calls without a fill (p99)"), normal);
        figures.at_most(&what("p99 of other calls ÷ without a fill"), p99 / normal, 10.0);
        Ok(Filled { nest, rate, peak_mb, _database: database })
    }
}

struct Filled {
    nest: Nest,
    rate: f64,
    peak_mb: f64,
    _database: Database,
}
