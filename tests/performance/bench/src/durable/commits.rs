//! Calls that change a state of 1 KiB, made of structs. Flock and its baselines take turns in each round, and each
//! figure is the median over the rounds.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use flock_faults::Store;
use harness::retry;

use super::bare::{Bare, FUNCTION, ONE_UPDATE};
use super::database::Database;
use super::nest::{Load, Nest, Species};
use super::{Figures, Run, median};

const CALLERS: u64 = 1024;
const BATCH: usize = 256;

/// The targets for one hot bird. It must meet one of them.
const HOT_RATIO: f64 = 0.1;
const HOT_CALLS_PER_COMMIT: f64 = 400.0;

/// How long the background processes of PostgreSQL may take to report their syncs.
const STATISTICS_LAG: Duration = Duration::from_secs(3);

/// Many birds, each call with a row of its own, against the same rows in batches.
pub(super) fn many(store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    ensure!(run.birds > 0, "--birds must be at least 1");
    let (birds, span) = (run.birds, run.span);
    let load = Load { species: Species::Durable, birds, callers: CALLERS.min(birds), span };
    let mut bare = Bare::new(store, birds, FUNCTION)?;
    let simplest = (store == Store::Postgres).then(|| Bare::new(store, birds, ONE_UPDATE));
    let mut simplest = simplest.transpose()?;
    let database = Database::new(store)?;
    let mut nest = warm_nest(&database, load)?;
    let rounds = run.repeat(&figures.heading, || {
        let (calls, rows) = (nest.run(load)?, bare.run(BATCH, span)?);
        let simplest = simplest.as_mut().map(|baseline| baseline.run(BATCH, span)).transpose()?;
        Ok((calls.per_second, rows.per_second, simplest.map_or(0.0, |speed| speed.per_second)))
    })?;
    figures.show("calls per second", median(&rounds, |round| round.0));
    figures.show("rows per second in bare SQL", median(&rounds, |round| round.1));
    figures.at_least("calls ÷ rows in bare SQL", median(&rounds, |round| round.0 / round.1), 0.35);
    if simplest.is_some() {
        figures
            .show("calls ÷ rows by one plain UPDATE", median(&rounds, |round| round.0 / round.2));
    }
    Ok(())
}

/// One call at a time, against a commit of one row.
pub(super) fn single(store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let load = Load { species: Species::Durable, birds: 1, callers: 1, span: run.span };
    let (mut bare, database) = (Bare::new(store, 1, FUNCTION)?, Database::new(store)?);
    let mut nest = warm_nest(&database, load)?;
    let rounds = run
        .repeat(&figures.heading, || Ok((nest.run(load)?.p50_ms, bare.run(1, run.span)?.p50_ms)))?;
    nest.leave()?;
    figures.show("ms for a call (p50)", median(&rounds, |round| round.0));
    figures.show("ms for a bare commit (p50)", median(&rounds, |round| round.1));
    figures.at_most(
        "ms for a call minus a bare commit",
        median(&rounds, |round| round.0 - round.1),
        0.3,
    );
    let (syncs, calls) = match store {
        Store::Sqlite => traced_syncs(&database, load)?,
        Store::Postgres => reported_syncs(&database, load)?,
    };
    figures.at_least("syncs per call", syncs as f64 / calls as f64, 1.0);
    Ok(())
}

/// One bird with many callers, against a bird that isn't durable, and against a commit of one row.
pub(super) fn hot(store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let load = Load { species: Species::Durable, birds: 1, callers: CALLERS, span: run.span };
    let (mut bare, database) = (Bare::new(store, 1, FUNCTION)?, Database::new(store)?);
    let mut nest = warm_nest(&database, load)?;
    let rounds = run.repeat(&figures.heading, || {
        let (durable, volatile) =
            (nest.run(load)?, nest.run(Load { species: Species::Volatile, ..load })?);
        Ok((durable.per_second, volatile.per_second, bare.run(1, run.span)?.p50_ms))
    })?;
    let ratio = median(&rounds, |round| round.0 / round.1);
    let per_commit = median(&rounds, |round| round.0 * round.2 / 1e3);
    figures.show("calls per second", median(&rounds, |round| round.0));
    figures.show("calls per second to a bird that isn't durable", median(&rounds, |round| round.1));
    figures.show("ms for a bare commit (p50)", median(&rounds, |round| round.2));
    figures.show("calls in the time of a bare commit", per_commit);
    let must = format!("≥ {HOT_RATIO}, or {HOT_CALLS_PER_COMMIT} calls in the time of a commit");
    let is_met = ratio >= HOT_RATIO || per_commit >= HOT_CALLS_PER_COMMIT;
    figures.add("calls ÷ calls to a bird that isn't durable", ratio, Some((must, is_met)));
    Ok(())
}

/// Starts a nest in which the birds of this load are awake and have their rows.
fn warm_nest(database: &Database, load: Load) -> Result<Nest> {
    let mut nest = Nest::start(database)?;
    nest.run(Load { span: Duration::ZERO, ..load })?;
    Ok(nest)
}

/// Returns how often a nest syncs under this load, and the number of calls. No time is taken here,
/// because `strace` slows the nest.
fn traced_syncs(database: &Database, load: Load) -> Result<(u64, u64)> {
    let trace = database.folder.path().join("syncs");
    let strace = ["strace", "-f", "-qq", "-e", "signal=none", "-e", "trace=fsync,fdatasync", "-o"];
    let words = strace.into_iter().map(OsString::from).chain([trace.clone().into()]);
    let mut nest = Nest::start_under(words.collect(), database)?;
    let syncs = || anyhow::Ok(std::fs::read_to_string(&trace)?.matches("sync(").count() as u64);
    let before = syncs()?;
    let calls = nest.run(load)?.done;
    let after = syncs()?;
    nest.leave()?;
    Ok((after - before, calls))
}

/// Returns how often PostgreSQL syncs its log in the life of a nest with this load, and the number of
/// calls. A connection reports its syncs when it ends, at the latest.
fn reported_syncs(database: &Database, load: Load) -> Result<(u64, u64)> {
    let syncs = || {
        let clients = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'";
        retry(|| (database.number(clients)? == 1).then_some(()).context("a nest is connected"))?;
        anyhow::Ok(database.number("SELECT wal_sync FROM pg_stat_wal")?.cast_unsigned())
    };
    let before = syncs()?;
    let mut nest = Nest::start(database)?;
    let calls = nest.run(load)?.done;
    nest.leave()?;
    let ended = Instant::now();
    loop {
        let counted = syncs()? - before;
        if counted >= calls || ended.elapsed() >= STATISTICS_LAG {
            return Ok((counted, calls));
        }
    }
}
