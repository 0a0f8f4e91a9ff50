//! A nest in a child process. Its callers run on a thread that isn't the nest's, as the handlers of a
//! web server do.

use std::ffi::OsString;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use flock_actix::birds::{ById, Hears};
use flock_actix::{BirdRef, Builder, Flock};
use harness::Process;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::birds::{Add, Durable, Fill, Get, Insert, List, Sleeper, Volatile};
use super::child::Child;
use super::database::Database;
use crate::calls::meter::median;

const ROLE: &str = "durable-under-test";
const PATIENCE: Duration = Duration::from_secs(300);

pub(super) struct Nest(Process);

/// Each caller changes one bird after the other, and waits for each answer. With at least as many
/// birds as callers, no two callers share a bird, so each call writes a row.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Load {
    pub(super) species: Species,
    pub(super) birds: u64,
    pub(super) callers: u64,
    /// Each caller also goes on until it has called all its birds.
    pub(super) span: Duration,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Species {
    Durable,
    Volatile,
    List,
}

/// The result of a [`Load`], or of the same work in bare SQL.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Speed {
    pub(super) done: u64,
    pub(super) per_second: f64,
    /// The median time of a call or a commit. Zero for several callers, which read no clock for it.
    pub(super) p50_ms: f64,
}

#[derive(Serialize, Deserialize)]
enum Order {
    Run(Load),
    Fill(u64, Fill),
    Insert(u64, u64),
    Remind(u64),
    Wake(Vec<u64>),
    Leave,
}

impl Nest {
    pub(super) fn start(database: &Database) -> Result<Self> {
        Self::start_under(Vec::new(), database)
    }

    /// `wrapper` is the beginning of the command line, such as `strace` and its options.
    pub(super) fn start_under(mut wrapper: Vec<OsString>, database: &Database) -> Result<Self> {
        wrapper.extend([std::env::current_exe()?.into(), ROLE.into()]);
        let mut process = Process::start(Command::new(&wrapper[0]).args(&wrapper[1..]))?;
        process.tell(&database.url())?;
        process.next_line(PATIENCE).context("the nest didn't start")?;
        Ok(Self(process))
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.pid()
    }

    pub(super) fn run(&mut self, load: Load) -> Result<Speed> {
        self.ask(&Order::Run(load))
    }

    /// Replaces the items of this list.
    pub(super) fn fill(&mut self, id: u64, fill: Fill) -> Result<()> {
        self.ask(&Order::Fill(id, fill))
    }

    /// Adds entries to the map of this list.
    pub(super) fn insert(&mut self, id: u64, entries: u64) -> Result<()> {
        self.ask(&Order::Insert(id, entries))
    }

    /// Gives this sleeper the count 1 and a reminder.
    pub(super) fn remind(&mut self, id: u64) -> Result<()> {
        self.ask::<u64>(&Order::Remind(id)).map(drop)
    }

    /// Reads the counts of these sleepers, one at a time. Returns the median time in milliseconds.
    pub(super) fn wake(&mut self, ids: Vec<u64>) -> Result<f64> {
        self.ask(&Order::Wake(ids))
    }

    /// Ends the nest properly, so that the next one doesn't look for it.
    pub(super) fn leave(mut self) -> Result<()> {
        self.ask(&Order::Leave)
    }

    fn ask<T: DeserializeOwned>(&mut self, order: &Order) -> Result<T> {
        self.0.ask(order, PATIENCE)
    }
}

pub(crate) fn play(word: &str) -> Option<Result<()>> {
    (word == ROLE).then(serve)
}

fn serve() -> Result<()> {
    let describe = |nest: Builder| {
        let nest = nest.bind("127.0.0.1:0").species::<Durable>().species::<Volatile>();
        nest.species::<List>().species::<Sleeper>()
    };
    Child::serve(describe, execute)
}

async fn execute(flock: &Flock, order: Order) -> Result<serde_json::Value> {
    Ok(match order {
        Order::Run(load) => json!(match load.species {
            Species::Durable => run::<Durable>(flock, load).await?,
            Species::Volatile => run::<Volatile>(flock, load).await?,
            Species::List => run::<List>(flock, load).await?,
        }),
        Order::Fill(id, fill) => json!(flock.by_id::<List>(id)?.send(fill).await?),
        Order::Insert(id, count) => json!(flock.by_id::<List>(id)?.send(Insert(count)).await?),
        Order::Remind(id) => json!(flock.by_id::<Sleeper>(id)?.send(Add).await?),
        Order::Wake(ids) => {
            let mut times = Vec::new();
            for id in ids {
                let begun = Instant::now();
                let count = flock.by_id::<Sleeper>(id)?.send(Get).await?;
                times.push(begun.elapsed().as_secs_f64() * 1e3);
                ensure!(count == 1, "sleeper {id} didn't wake from its row");
            }
            json!(median(times.into_iter()))
        }
        Order::Leave => json!(flock.leave().await.map(drop)?),
    })
}

async fn run<B: ById<Args = u64> + Hears<Add>>(flock: &Flock, load: Load) -> Result<Speed> {
    let birds_of = |caller| {
        let ids = (caller % load.birds..load.birds).step_by(load.callers as usize);
        ids.map(|id| flock.by_id::<B>(id)).collect::<Result<Vec<_>, _>>()
    };
    let birds = (0..load.callers).map(birds_of).collect::<Result<Vec<_>, _>>()?;
    let begun = Instant::now();
    let callers: Vec<_> =
        birds.into_iter().map(|own| actix::spawn(call(own, begun, load))).collect();
    let (mut done, mut times) = (0, Vec::new());
    for caller in callers {
        let (calls, timed) = caller.await??;
        done += calls;
        times.extend(timed);
    }
    let per_second = done as f64 / begun.elapsed().as_secs_f64();
    Ok(Speed { done, per_second, p50_ms: median(times.into_iter()) })
}

/// Returns the number of calls and, for a single caller, their times in milliseconds.
async fn call<B: Hears<Add>>(
    birds: Vec<BirdRef<B>>,
    begun: Instant,
    load: Load,
) -> Result<(u64, Vec<f64>)> {
    let (mut calls, mut times) = (0, Vec::new());
    while calls == 0 || begun.elapsed() < load.span {
        for bird in &birds {
            let sent = (load.callers == 1).then(Instant::now);
            bird.send(Add).await?;
            times.extend(sent.map(|sent| sent.elapsed().as_secs_f64() * 1e3));
            calls += 1;
        }
    }
    Ok((calls, times))
}
