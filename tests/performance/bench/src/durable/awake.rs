//! Birds that stay awake, at scale: the memory of a nest at ten times the birds that fit, and how long calls
//! take in a deploy and a kill, with and without idle birds. Each nest is a process.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use flock_faults::Store;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::durable::child::Child;
use crate::durable::database::Database;
use crate::figures::{Figures, median};
use crate::lists::memory::own_memory;
use crate::{Bench, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "awake",
    what: "birds that stay awake on PostgreSQL: memory in a scan, and calls in a deploy and a kill",
    options: &[("--cap-mib", "512"), ("--idle", "100000"), ("--rounds", "1")],
    run,
};

/// Followed by the nest's budget in bytes, or by [`FRONT`] for a nest that only calls.
const ROLE: &str = "awake-nest-";
const FRONT: &str = "front";

/// What the budget counts for an account, at least.
const BIRD_BYTES: u64 = 4400;

const BUSY: u64 = 32;
const CALLERS: usize = 256;

#[derive(Hatch)]
struct Account(Stored<u64>);

#[species("account", id = u64)]
impl Account {
    fn open(&mut self) {
        *self.0.write() = 1;
    }

    fn balance(&self) -> u64 {
        *self.0.read()
    }
}

#[derive(Serialize, Deserialize)]
enum Order {
    /// Calls each of these accounts once.
    Open(Range<u64>),
    /// Reads the busy accounts for a moment. Gives the longest time until an answer, in milliseconds.
    Probe,
    Count,
    Hatches,
    PeakMemory,
    Leave,
}

type Nest = Child<Order>;

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let cap = options.get::<u64>("--cap-mib")? << 20;
    let idle = options.get("--idle")?;
    let mut figures = Figures::default();
    scan(cap, progress, &mut figures)?;
    let mut rounds = Vec::new();
    for round in 1..=options.get::<std::num::NonZero<u32>>("--rounds")?.get() {
        progress.now(format_args!("deploys and kills, round {round}"));
        rounds.push([changes(0)?, changes(idle)?]);
    }
    for (at, change) in ["a join", "a leave", "a kill"].into_iter().enumerate() {
        let [none, many] = [0, 1].map(|side| median(&rounds, |round| round[side][at]));
        figures.show(&format!("longest call in {change} without idle birds, ms"), none);
        figures.at_most(
            &format!("longest call in {change} with idle birds, ms"),
            many,
            none.round() + 250.0,
        );
    }
    Ok(figures.into_report())
}

/// The nest gets the budget that it would choose in a container with this cap.
fn scan(cap: u64, progress: &Progress, figures: &mut Figures) -> Result<()> {
    let database = Database::new(Store::Postgres)?;
    let mut nest = Nest::in_role(&format!("{ROLE}{}", cap / 2), &database)?;
    let fit = cap / 2 / BIRD_BYTES;
    let busy = Order::Open(0..fit / 4);
    (0..4).try_for_each(|_| nest.ask::<()>(&busy))?;
    let mut names = 0;
    for part in 1..=10 {
        progress.now(format_args!("a scan, part {part} of 10"));
        nest.ask::<()>(&Order::Open(part * fit..(part + 1) * fit))?;
        names = nest.ask::<u64>(&Order::Count)?.max(names);
    }
    let hatches: f64 = nest.ask(&Order::Hatches)?;
    nest.ask::<()>(&busy)?;
    let pushed_out = nest.ask::<f64>(&Order::Hatches)? - hatches;
    let peak = nest.ask::<f64>(&Order::PeakMemory)? / f64::from(1 << 20);
    figures.show("birds in the scan", (10 * fit) as f64);
    figures.at_most("most memory at any time, MiB", peak, (cap >> 20) as f64);
    figures.at_most(
        "most names in the registry",
        names as f64,
        (fit + fit / 4 + CALLERS as u64) as f64,
    );
    figures.at_most("busy birds that the scan pushed out", pushed_out, (fit / 400) as f64);
    Ok(())
}

/// The longest call while a fourth nest joins, while one leaves, and after one is killed.
fn changes(idle: u64) -> Result<[f64; 3]> {
    let database = Database::new(Store::Postgres)?;
    let start = || Nest::in_role(&format!("{ROLE}{}", 1 << 30), &database);
    let mut nests = vec![start()?, start()?, start()?];
    let mut front = Nest::in_role(&format!("{ROLE}{FRONT}"), &database)?;
    let join = longest_call(&mut front, idle, || start().map(|nest| nests.push(nest)))?;
    let leave = longest_call(&mut front, idle, || nests.remove(0).ask(&Order::Leave))?;
    let kill = longest_call(&mut front, idle, || {
        drop(nests.remove(0));
        Ok(())
    })?;
    Ok([join, leave, kill])
}

fn longest_call(front: &mut Nest, idle: u64, change: impl FnOnce() -> Result<()>) -> Result<f64> {
    const SETTLES_IN: Duration = Duration::from_secs(3);
    front.ask::<()>(&Order::Open(0..BUSY + idle))?;
    std::thread::sleep(SETTLES_IN);
    front.ask::<f64>(&Order::Probe)?;
    let awake: u64 = front.ask(&Order::Count)?;
    anyhow::ensure!(awake == BUSY + idle, "only {awake} birds are awake");
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let probes = scope.spawn(|| {
            let mut longest = 0.0;
            while !is_over.load(Relaxed) {
                longest = front.ask::<f64>(&Order::Probe)?.max(longest);
            }
            Ok(longest)
        });
        let changed = change();
        std::thread::sleep(SETTLES_IN);
        is_over.store(true, Relaxed);
        changed.and(probes.join().ok().context("the probes have panicked")?)
    })
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    let budget = word.strip_prefix(ROLE)?.parse::<usize>();
    let describe = |nest: Builder| match budget {
        Ok(bytes) => nest.species::<Account>().stay_awake().memory_bytes(bytes),
        Err(_) => nest.species::<Account>().weight(0),
    };
    Some(Nest::serve(describe, execute))
}

async fn execute(flock: &Flock, order: Order) -> Result<Value> {
    Ok(match order {
        Order::Open(ids) => {
            let open = |id| async move {
                anyhow::Ok(
                    flock.by_id::<Account>(id)?.open().deadline(Duration::from_secs(60)).await?,
                )
            };
            stream::iter(ids).map(Ok).try_for_each_concurrent(CALLERS, open).await?;
            Value::Null
        }
        Order::Probe => json!(probe(flock).await?.as_secs_f64() * 1e3),
        Order::Count => json!(flock.count().await),
        Order::Hatches => json!(flock.counters().await.hatches),
        Order::PeakMemory => json!(own_memory("VmHWM")?),
        Order::Leave => flock.leave().await.map(|_| Value::Null)?,
    })
}

/// A call that fails is repeated, and counts from its first attempt.
async fn probe(flock: &Flock) -> Result<Duration> {
    const PAUSE: Duration = Duration::from_millis(5);
    let longest = &Cell::new(Duration::ZERO);
    let read = |id| async move {
        let account = flock.by_id::<Account>(id)?;
        for _ in 0..20 {
            let sent = Instant::now();
            while let Err(error) = account.balance().await {
                anyhow::ensure!(sent.elapsed().as_secs() < 60, error);
                tokio::time::sleep(PAUSE).await;
            }
            longest.set(longest.get().max(sent.elapsed()));
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    stream::iter(0..BUSY).map(Ok).try_for_each_concurrent(None, read).await?;
    Ok(longest.get())
}
