//! What one call costs PostgreSQL, in round trips and in bytes of its log (WAL). These are counts, so
//! the machine needn't be idle.

use std::time::Duration;

use anyhow::Result;
use flock_faults::Store;

use super::birds::Fill;
use super::database::Database;
use super::nest::{Load, Nest, Species};
use super::{Figures, Run};

/// Each figure is the mean of this many calls, one at a time.
const CALLS: u64 = 420;

pub(super) fn measure(store: Store, _: &Run<'_>, figures: &mut Figures) -> Result<()> {
    if store != Store::Postgres {
        return Ok(());
    }
    let settings = "shared_preload_libraries = pg_stat_statements\nautovacuum = off";
    let database = Database::with(store, settings)?;
    database.execute("CREATE EXTENSION pg_stat_statements")?;
    round_trips(&database, figures)?;
    log_bytes(&database, figures)
}

fn round_trips(database: &Database, figures: &mut Figures) -> Result<()> {
    let load = Load { species: Species::List, birds: CALLS, callers: 1, span: Duration::ZERO };
    // Leaves out what a nest does whether or not it is called.
    let statements = "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements
                      WHERE query ~ 'flock_(try_)?(load|preview|wake|commit|write)' AND query !~ 'pg_stat'";
    let per_call = |nest: &mut Nest| {
        let trips = growth(database, statements, || nest.run(load).map(drop))?;
        // The nest also looks for its newest commits every two seconds.
        anyhow::Ok((trips * 10.0).round() / 10.0)
    };
    let mut nest = Nest::start(database)?;
    figures.at_most("round trips for a new bird's first write", per_call(&mut nest)?, 2.0);
    figures.show("round trips for a write to an awake bird", per_call(&mut nest)?);
    (0..CALLS).try_for_each(|id| nest.insert(id, 10))?;
    nest.leave()?;
    let mut nest = Nest::start(database)?;
    figures.at_most(
        "round trips for a wake with a map of 10 and a write",
        per_call(&mut nest)?,
        2.0,
    );
    nest.leave()
}

fn log_bytes(database: &Database, figures: &mut Figures) -> Result<()> {
    let (position, mut nest) =
        ("SELECT pg_current_wal_insert_lsn() - '0/0'", Nest::start(database)?);
    let change = Load { species: Species::List, birds: 1, callers: 1, span: Duration::ZERO };
    let mut per_change = |fill| {
        nest.fill(0, fill)?;
        growth(database, position, || (0..CALLS).try_for_each(|_| nest.run(change).map(drop)))
    };
    let what = "bytes of WAL for a change in a state of";
    figures.show(&format!("{what} 100 B"), per_change(Fill { items: 1, noise: 0 })?);
    figures.at_most(&format!("{what} 3 kB"), per_change(Fill { items: 42, noise: 0 })?, 800.0);
    let noisy = per_change(Fill { items: 5, noise: 550 })?;
    figures.at_most(&format!("{what} 3 kB that doesn't compress"), noisy, 4200.0);

    let mut per_entry = |id, fill| {
        nest.fill(id, fill)?;
        growth(database, position, || (0..CALLS).try_for_each(|_| nest.insert(id, 1)))
    };
    let (small, large) =
        (per_entry(1, Fill { items: 1, noise: 0 })?, per_entry(2, Fill { items: 1350, noise: 0 })?);
    figures.show("bytes of WAL for an entry beside a state of 100 B", small);
    figures.show("bytes of WAL for an entry beside a state of 100 kB", large);
    figures.at_most("WAL for an entry, beside 100 kB ÷ beside 100 B", large / small, 1.5);
    nest.leave()
}

/// How much the result of `sql` grows for each of [`CALLS`] calls.
fn growth(database: &Database, sql: &str, calls: impl FnOnce() -> Result<()>) -> Result<f64> {
    let before = database.number(sql)?;
    calls()?;
    Ok((database.number(sql)? - before) as f64 / CALLS as f64)
}
