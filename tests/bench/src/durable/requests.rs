//! Whole requests on PostgreSQL, beside what a service does without Flock.
//!
//! - `birds`: the requests with Flock. `tables`: the same with transactions and a table of jobs.
//! - `service`: several nests, whose birds are new or asleep. This file has the best case: one nest, all awake.
//! - `distance`: a proxy that delays the server's answers.
//! - `promptness`: reminders, and the work of a dead nest, beside such requests.

mod birds;
mod distance;
pub(crate) mod promptness;
mod service;
mod tables;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::Flock;
use flock_faults::Store;
use futures_util::future::try_join_all;
use tokio::task::LocalSet;

use self::service::{Part, Plan};
use self::tables::Tables;
use super::database::Database;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "requests",
    what: "checkouts and transfers on PostgreSQL, beside plain SQL; keeps its data in TMPDIR",
    options: &[
        ("--only", "service,rush,near,far,promptness"),
        ("--rounds", "3"),
        ("--seconds", "3"),
        ("--nests", "3"),
        ("--minutes", "30"),
    ],
    run,
};

/// The number of orders, and of accounts.
const IDS: u64 = 20_000;
const CALLERS: usize = 64;

/// The tables get the best of these.
const CONNECTIONS: [usize; 3] = [8, 32, CALLERS];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scene {
    /// Changes an order and its index, and starts a job whose result changes both again.
    Checkout,
    /// A checkout that creates its order.
    NewOrder,
    /// The same, and the order deletes itself later.
    BriefOrder,
    Transfer,
    /// Always pays the same account.
    HotTransfer,
}

struct Request {
    key: String,
    from: u64,
    to: u64,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let mut figures = Figures::default();
    let rounds = options.get::<std::num::NonZero<usize>>("--rounds")?.get();
    let span = options.seconds("--seconds")?;
    let nests = options.get::<std::num::NonZero<usize>>("--nests")?.get();
    let minutes = options.get("--minutes")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for part in options.text("--only").split(',') {
        progress.now(part);
        figures.heading = format!("{part}: ");
        let mut database = Database::with(Store::Postgres, "max_connections = 100")?;
        let port = database.server.as_mut().context("no server")?.listen()?;
        let url = format!("postgres://postgres@127.0.0.1:{port}/postgres");
        let mut serve = |part| {
            let plan = Plan { part, url: url.clone(), nests, rounds, minutes };
            LocalSet::new().block_on(&runtime, service::measure(plan, progress, &mut figures))
        };
        match part {
            "service" => serve(Part::Service)?,
            "rush" => serve(Part::Rush)?,
            "soak" => serve(Part::Soak)?,
            "near" => runtime.block_on(compare(&url, rounds, span, &mut figures))?,
            "far" => {
                runtime.block_on(compare(&distance::add_to(&url)?, rounds, span, &mut figures))?
            }
            "promptness" => promptness::measure(&database, rounds, &mut figures)?,
            _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
        }
    }
    Ok(figures.into_report())
}

async fn compare(url: &str, rounds: usize, span: Duration, figures: &mut Figures) -> Result<()> {
    let tables = Tables::create(url).await?;
    let flock = birds::add_to(Flock::builder("requests").store(url), birds::AWAKE).join().await?;
    birds::create(&flock).await?;
    // A ratio below the last number is a regression.
    for (scene, least) in
        [(Scene::Checkout, 1.1), (Scene::Transfer, 0.7), (Scene::HotTransfer, 1.5)]
    {
        let mut best = (0.0, 0);
        for connections in CONNECTIONS {
            let rate = tables.per_second(scene, connections, span).await?;
            best = if rate > best.0 { (rate, connections) } else { best };
        }
        let mut rates = Vec::new();
        for _ in 0..rounds {
            let with_flock = birds::per_second(&flock, scene, span).await?;
            rates.push((with_flock, tables.per_second(scene, best.1, span).await?));
        }
        figures.show(&format!("{scene:?}, per second"), median(&rates, |it| it.0));
        figures.show(&format!("{scene:?} in SQL, per second"), median(&rates, |it| it.1));
        figures.show(&format!("{scene:?} in SQL, connections"), best.1 as f64);
        figures.at_least(&format!("{scene:?} ÷ SQL"), median(&rates, |it| it.0 / it.1), least);
    }
    flock.leave().await?;
    Ok(())
}

impl Scene {
    fn draw(self) -> Request {
        self.draw_among(IDS)
    }

    /// A random key, and two different ids.
    fn draw_among(self, ids: u64) -> Request {
        static DRAWN: AtomicU64 = AtomicU64::new(1);
        let mix = DRAWN.fetch_add(1, Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mix = (mix ^ mix >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let from = 1 + (mix >> 8) % (ids - 1);
        let other = (from + 1 + (mix >> 36) % (ids - 1)) % ids;
        let to = if self == Self::HotTransfer { 0 } else { other };
        Request { key: format!("{mix:016x}{:016x}", !mix), from, to }
    }

    /// Lets each caller make one request after the other, and returns their number.
    async fn repeat(
        self,
        callers: usize,
        span: Duration,
        make: impl AsyncFn(usize, Request) -> Result<()>,
    ) -> Result<u64> {
        let begun = Instant::now();
        let caller = async |number| -> Result<u64> {
            let mut count = 0;
            while begun.elapsed() < span {
                make(number, self.draw()).await?;
                count += 1;
            }
            Ok(count)
        };
        Ok(try_join_all((0..callers).map(caller)).await?.iter().sum())
    }
}
