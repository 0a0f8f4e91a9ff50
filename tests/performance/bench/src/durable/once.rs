//! What keys, the outbox and a large map cost. One nest runs in this process, and is called from another
//! thread. Each figure takes turns with its baseline, and is the median over the rounds.
//!
//! - `birds`: the bird that is called.

mod birds;

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use actix::SystemRunner;
use anyhow::{Context as _, Result, ensure};
use flock_actix::{BirdRef, Flock};
use flock_faults::Store;
use harness::PATIENCE;
use tokio::sync::mpsc::{self, UnboundedReceiver};

use self::birds::{Account, Arrivals, Insert, Pay, Remove};
use super::bare::{Bare, FUNCTION};
use super::birds::Add;
use super::database::Database;
use super::{Figures, Run, median, name_of, stores};
use crate::{Bench, Misuse, Options, Progress, Report};

pub(crate) const BENCH: Bench = Bench {
    name: "once",
    what: "keyed calls, the outbox and a large map, each beside its baseline",
    options: &[
        ("--only", "keys,outbox,map"),
        ("--stores", "sqlite,postgres"),
        ("--rounds", "5"),
        ("--seconds", "2"),
        ("--birds", "4096"),
        ("--entries", "100000"),
    ],
    run,
};

const CALLERS: u64 = 1024;
const SMALL_MAP: u64 = 100;

struct Nest {
    flock: Flock,
    arrivals: UnboundedReceiver<()>,
    system: SystemRunner,
    _database: Database,
}

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let rounds = options.get::<std::num::NonZero<usize>>("--rounds")?.get();
    let (birds, span) =
        (options.get::<std::num::NonZero<u64>>("--birds")?.get(), options.seconds("--seconds")?);
    let run = Run { rounds, span, birds, population: 0, calls: 0, sleepers: 0, progress };
    let mut figures = Figures::default();
    for part in options.text("--only").split(',') {
        for store in stores(options)? {
            figures.heading = format!("{}, {part}: ", name_of(store));
            let mut nest = Nest::start(store)?;
            match part {
                "keys" => keys(&nest, &run, &mut figures)?,
                "outbox" => outbox(&mut nest, store, &run, &mut figures)?,
                "map" => map(&nest, options.get("--entries")?, &run, &mut figures)?,
                unknown => return Err(Misuse(format!("--only: unknown part: {unknown}")).into()),
            }
            nest.system.block_on(nest.flock.leave())?;
        }
    }
    Ok(figures.into_report())
}

impl Nest {
    fn start(store: Store) -> Result<Self> {
        let (database, system) = (Database::new(store)?, actix::System::new());
        let (sender, arrivals): (Arrivals, _) = mpsc::unbounded_channel();
        let nest = Flock::builder("bench").store(database.url()).data(sender).species::<Account>();
        Ok(Self { flock: system.block_on(nest.local())?, arrivals, system, _database: database })
    }

    fn account(&self, id: u64) -> Result<BirdRef<Account>> {
        Ok(self.flock.by_id::<Account>(id)?)
    }
}

/// Many birds, each call with a row of its own. The keys are random, like UUIDs.
fn keys(nest: &Nest, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let callers = CALLERS.min(run.birds);
    let birds_of =
        |caller| (caller..run.birds).step_by(callers as usize).map(|id| nest.account(id)).collect();
    let birds = (0..callers).map(birds_of).collect::<Result<Vec<Vec<_>>>>()?;
    let per_second = |has_keys, span| {
        nest.system.block_on(async {
            let begun = Instant::now();
            let callers =
                birds.iter().map(|it| actix::spawn(call(it.clone(), has_keys, begun + span)));
            let mut calls = 0;
            for caller in callers.collect::<Vec<_>>() {
                calls += caller.await??;
            }
            anyhow::Ok(calls as f64 / begun.elapsed().as_secs_f64())
        })
    };
    per_second(false, Duration::ZERO)?;
    let rounds = run.repeat(&figures.heading, || {
        Ok((per_second(true, run.span)?, per_second(false, run.span)?))
    })?;
    figures.show("keyed calls per second", median(&rounds, |it| it.0));
    figures.show("calls without a key per second", median(&rounds, |it| it.1));
    figures.at_least("keyed calls ÷ calls without a key", median(&rounds, |it| it.0 / it.1), 0.35);
    Ok(())
}

async fn call(birds: Vec<BirdRef<Account>>, has_keys: bool, until: Instant) -> Result<u64> {
    let (random, mut calls) = (RandomState::new(), 0);
    while calls == 0 || Instant::now() < until {
        for bird in &birds {
            let key = || format!("{:016x}{:016x}", random.hash_one(calls), random.hash_one(!calls));
            match has_keys {
                true => bird.send(Add).once(key()).await?,
                false => bird.send(Add).deadline(PATIENCE).await?,
            };
            calls += 1;
        }
    }
    Ok(calls)
}

/// One transfer at a time, from the call to the payer until the payee's commit.
fn outbox(nest: &mut Nest, store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let (payer, payee, mut bare) =
        (nest.account(0)?, nest.account(1)?, Bare::new(store, 1, FUNCTION)?);
    let rounds = run.repeat(&figures.heading, || {
        let transfer = nest.system.block_on(p50_ms(run.span, async || {
            payer.send(Pay(payee.clone())).await?;
            tokio::time::timeout(PATIENCE, nest.arrivals.recv())
                .await?
                .context("the nest has ended")
        }))?;
        let call = nest
            .system
            .block_on(p50_ms(run.span, async || Ok(payer.send(Add).await.map(drop)?)))?;
        Ok((transfer, bare.run(1, run.span)?.p50_ms, call))
    })?;
    figures.show("ms for a transfer (p50)", median(&rounds, |it| it.0));
    figures.show("ms for a bare commit (p50)", median(&rounds, |it| it.1));
    figures.at_most("a transfer ÷ a bare commit", median(&rounds, |it| it.0 / it.1), 7.0);
    figures.show("a transfer ÷ a call that commits", median(&rounds, |it| it.0 / it.2));
    Ok(())
}

/// One call at a time adds an entry. A call in between, which isn't timed, keeps the map's size.
fn map(nest: &Nest, entries: u64, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let mut maps = [(nest.account(0)?, entries, entries), (nest.account(1)?, SMALL_MAP, SMALL_MAP)];
    for (bird, size, _) in &maps {
        for first in (0..*size).step_by(10_000) {
            nest.system.block_on(bird.send(Insert(first..(first + 10_000).min(*size))))?;
        }
    }
    let rounds = run.repeat(&figures.heading, || {
        let (mut times, begun) = ([Vec::new(), Vec::new()], Instant::now());
        while times[0].is_empty() || begun.elapsed() < run.span {
            for ((bird, size, next), times) in maps.iter_mut().zip(&mut times) {
                let sent = Instant::now();
                nest.system.block_on(bird.send(Insert(*next..*next + 1)))?;
                times.push(sent.elapsed().as_secs_f64() * 1e3);
                ensure!(
                    nest.system.block_on(bird.send(Remove(*next - *size)))? == *size,
                    "the map has another size"
                );
                *next += 1;
            }
        }
        Ok(times.map(|times| median(&times, |it| *it)))
    })?;
    figures.show("ms to add an entry to the large map (p50)", median(&rounds, |it| it[0]));
    figures.show("ms to add an entry to the small map (p50)", median(&rounds, |it| it[1]));
    figures.at_most("the large map ÷ the small one", median(&rounds, |it| it[0] / it[1]), 1.2);

    // A stopped bird keeps its map for the next.
    let (bird, ..) = &maps[0];
    nest.system.block_on(nest.flock.stop(bird.name().as_str()).into_future())?;
    let begun = Instant::now();
    ensure!(
        nest.system.block_on(bird.send(Insert(0..0)).deadline(PATIENCE))? == entries,
        "entries are lost"
    );
    figures.show("ms to wake the bird with the large map", begun.elapsed().as_secs_f64() * 1e3);
    let begun = Instant::now();
    nest.system.block_on(nest.flock.delete(bird.name().as_str()).into_future())?;
    figures.show("ms to delete it", begun.elapsed().as_secs_f64() * 1e3);
    Ok(())
}

async fn p50_ms(span: Duration, mut work: impl AsyncFnMut() -> Result<()>) -> Result<f64> {
    let (mut times, begun) = (Vec::new(), Instant::now());
    while times.is_empty() || begun.elapsed() < span {
        let sent = Instant::now();
        work().await?;
        times.push(sent.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(&times, |it| *it))
}
