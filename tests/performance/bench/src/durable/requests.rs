//! Whole requests on PostgreSQL, beside what a service does without Flock.
//!
//! - `birds`: the requests with Flock. `tables`: the same with transactions and a table of jobs.
//! - `service`: several nests, whose birds are new or asleep. This file has the best case: one nest, all awake.
//! - `transactions`: transfers and carts as transactions across birds.
//! - `scripts`: the bench `pgbench`.
//! - `many_keys`: keyed calls to a bird that has many keys.
//! - `scenes`: draws requests. `sides`: lets Flock and SQL take turns. `meters`: what the server and this process have used.
//! - `distance`: a proxy that delays the server's answers.
//! - `promptness`: reminders, and the work of a dead nest, beside such requests.

mod birds;
mod distance;
mod many_keys;
mod meters;
pub(crate) mod promptness;
mod scenes;
pub(crate) mod scripts;
mod service;
mod sides;
mod tables;
mod transactions;

use std::time::Duration;

use anyhow::{Context as _, Result};
use flock_actix::Flock;
use flock_faults::Store;
use tokio::task::LocalSet;

use self::scenes::{CALLERS, IDS, Request, Scene};
use self::service::{Part, Plan};
use self::tables::Tables;
use super::database::Database;
use crate::figures::{Figures, median};
use crate::{Bench, Misuse, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "requests",
    what: "checkouts and transfers on PostgreSQL, beside plain SQL; keeps its data in TMPDIR",
    options: &[
        ("--only", "service,rush,near,far,promptness,transactions,far-transactions,many-keys"),
        ("--rounds", "3"),
        ("--seconds", "3"),
        ("--nests", "3"),
        ("--minutes", "30"),
    ],
    run,
};

/// The tables get the best of these.
const CONNECTIONS: [usize; 3] = [8, 32, CALLERS];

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
        let (database, url) = start_server()?;
        let mut serve = |part| {
            let plan = Plan { part, url: url.clone(), nests, rounds, minutes };
            LocalSet::new().block_on(&runtime, service::measure(plan, progress, &mut figures))
        };
        let transactions = transactions::Plan { nests, rounds, span, accounts: IDS };
        match part {
            "service" => serve(Part::Service)?,
            "rush" => serve(Part::Rush)?,
            "soak" => serve(Part::Soak)?,
            "near" => runtime.block_on(compare(&url, rounds, span, &mut figures))?,
            "far" => {
                runtime.block_on(compare(&distance::add_to(&url)?, rounds, span, &mut figures))?
            }
            "transactions" => runtime.block_on(transactions.near(&url, &mut figures))?,
            "far-transactions" => runtime.block_on(transactions.far(&url, &mut figures))?,
            "many-keys" => {
                runtime.block_on(many_keys::measure(transactions, &url, &mut figures))?
            }
            "promptness" => promptness::measure(&database, rounds, &mut figures)?,
            _ => return Err(Misuse(format!("--only: unknown part: {part}")).into()),
        }
    }
    Ok(figures.into_report())
}

/// Also returns the server's URL by TCP.
fn start_server() -> Result<(Database, String)> {
    let mut database = Database::with(Store::Postgres, "max_connections = 100")?;
    let port = database.server.as_mut().context("no server")?.listen()?;
    Ok((database, format!("postgres://postgres@127.0.0.1:{port}/postgres")))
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
        figures.show(&format!("{scene:?}, per second"), median(&rates, |(flock, _)| *flock));
        figures.show(&format!("{scene:?} in SQL, per second"), median(&rates, |(_, sql)| *sql));
        figures.show(&format!("{scene:?} in SQL, connections"), best.1 as f64);
        figures.at_least(
            &format!("{scene:?} ÷ SQL"),
            median(&rates, |(flock, sql)| flock / sql),
            least,
        );
    }
    flock.leave().await?;
    Ok(())
}
