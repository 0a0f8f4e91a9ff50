//! Whether a nest notices how many birds sleep in its store. Two stores take turns, one with a tenth
//! of the other's birds. Each bird has a reminder that isn't due.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flock_faults::Store;

use super::child::FLOCK;
use super::database::Database;
use super::nest::Nest;
use super::{Figures, Run, median};
use crate::calls::meter::peak_mb;
use crate::thousands;

/// The lowest id. All ids have the same length, so the rows are made in the order of the indexes.
const FIRST: u64 = 1_000_000_000;

/// The rows of one transaction while the store is filled.
const AT_ONCE: u64 = 250_000;

/// How many birds are woken in each round.
const WAKES: u64 = 200;

/// The largest ratios that count as the same. Times vary more than memory.
const SAME_MEMORY: f64 = 1.1;
const SAME_TIME: f64 = 1.25;

/// One life of a nest.
struct Life {
    peak_mb: f64,
    /// From the start of the process to the first answer.
    start_ms: f64,
    wake_ms: f64,
}

pub(super) fn measure(store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    let (few, many) = (run.sleepers / 10, run.sleepers);
    ensure!(few >= WAKES, "--sleepers must be at least {}", 10 * WAKES);
    let (small, large) = (fill(store, few, run)?, fill(store, many, run)?);
    let rounds = run.repeat(&figures.heading, || {
        Ok((live(&small, few, run.span)?, live(&large, many, run.span)?))
    })?;
    let mut compare = |what: &str, figure: fn(&Life) -> f64, most| {
        let (few, many) = (thousands(few), thousands(many));
        figures.show(&format!("{what}, {few} birds"), median(&rounds, |round| figure(&round.0)));
        figures.show(&format!("{what}, {many} birds"), median(&rounds, |round| figure(&round.1)));
        let ratio = median(&rounds, |round| figure(&round.1) / figure(&round.0));
        figures.at_most(&format!("{what}, {many} ÷ {few}"), ratio, most);
    };
    compare("peak MB of the nest", |life| life.peak_mb, SAME_MEMORY);
    compare("ms to the first answer", |life| life.start_ms, SAME_TIME);
    compare("ms to wake one (p50)", |life| life.wake_ms, SAME_TIME);
    Ok(())
}

/// Lets a nest store one bird, and copies its row.
fn fill(store: Store, birds: u64, run: &Run<'_>) -> Result<Database> {
    let database = Database::new(store)?;
    let mut nest = Nest::start(&database)?;
    nest.remind(FIRST)?;
    nest.leave()?;
    for from in (1..birds).step_by(AT_ONCE as usize) {
        run.progress.now(format_args!("storing bird {} of {}", thousands(from), thousands(birds)));
        let last = birds.min(from + AT_ONCE) - 1;
        // A real slot is a hash of the name. It only says which nest watches the row's reminder.
        database.execute(&format!(
            "WITH RECURSIVE copies (n) AS (SELECT {from} UNION ALL SELECT n + 1 FROM copies WHERE n < {last})
             INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, record)
             SELECT flock, 'sleeper-' || ({FIRST} + n), species, stamp, status, n % 256, wake_at + n, record
             FROM (SELECT * FROM flock_birds WHERE flock = '{FLOCK}' AND name = 'sleeper-{FIRST}') AS model
             CROSS JOIN copies"
        ))?;
    }
    if store == Store::Postgres {
        // Otherwise the server would do this work in the background, during the rounds.
        database.execute("VACUUM ANALYZE flock_birds")?;
        database.execute("CHECKPOINT")?;
    }
    let stored = database.number("SELECT count(*) FROM flock_birds WHERE wake_at IS NOT NULL")?;
    ensure!(stored.cast_unsigned() == birds, "{stored} of {birds} birds have a reminder");
    Ok(database)
}

fn live(database: &Database, birds: u64, span: Duration) -> Result<Life> {
    let begun = Instant::now();
    let mut nest = Nest::start(database)?;
    nest.wake(vec![FIRST])?;
    let start_ms = begun.elapsed().as_secs_f64() * 1e3;
    // One from each of `WAKES` equal parts, so that none is woken twice.
    let (random, part) = (RandomState::new(), birds / WAKES);
    let ids = (0..WAKES).map(|at| FIRST + at * part + random.hash_one(at) % part);
    let wake_ms = nest.wake(ids.collect())?;
    // The nest looks for due reminders several times a second. That must cost no memory either.
    std::thread::sleep(span);
    let peak_mb = peak_mb(nest.pid())?;
    nest.leave()?;
    Ok(Life { peak_mb, start_ms, wake_ms })
}
