//! Notices an old snapshot that slows this nest's birds.
//!
//! The server keeps every version of a row that the oldest snapshot might need, and each read of the row
//! goes through them all. How much that costs depends on the load, so it is measured.
//!
//! A nest checks every 5 s. If it finds the same snapshot again, it counts the pages that some look-ups read. About
//! five are normal, and 50 are a problem.
//!
//! A nest notices an old snapshot only if Flock's user may read `pg_stat_activity`. The problem's text
//! shows the state and the time of another user's session only if Flock's user is a member of
//! `pg_read_all_stats`.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::Mutex;

use flock_proto::BirdName;
use serde_json::Value;
use tokio_postgres::Client;

use crate::base::runtime::lock;
use crate::store::Write;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{PREPARED, SESSION};
use crate::store::postgres::queries::texts;
use crate::store::postgres::quoting::literal;

/// A look-up normally reads up to five pages.
const TOO_MANY_PAGES: u64 = 50;

/// How many of the birds that were changed last are measured. Busy birds are likely to be among them.
const SAMPLES: usize = 8;

#[derive(Debug, Default)]
pub(super) struct SnapshotMonitor {
    samples: Mutex<VecDeque<Sample>>,
    /// As of the last check.
    oldest: Mutex<Option<Snapshot>>,
}

#[derive(Clone, Debug)]
struct Sample {
    flock: String,
    species: String,
    name: BirdName,
}

#[derive(Clone, Debug)]
struct Snapshot {
    /// The oldest transaction whose changes it doesn't see.
    horizon: String,
    holder: String,
    /// The most pages that a look-up has read while this snapshot was the oldest.
    pages: u64,
}

impl SnapshotMonitor {
    pub(super) fn on_commit(&self, flock: &str, writes: &[Write]) {
        let Some(Write { row, .. }) = writes.iter().find(|write| write.seen.is_some()) else {
            return;
        };
        let mut samples = lock(&self.samples);
        if !samples.iter().any(|sample| sample.name == row.name && sample.flock == flock) {
            samples.truncate(SAMPLES - 1);
            samples.push_front(Sample {
                flock: flock.into(),
                species: row.species.clone(),
                name: row.name.clone(),
            });
        }
    }

    /// A server that refuses the queries, for example because its statistics are closed to this user, gets
    /// no warning.
    pub(super) async fn check(&self, db: &Client) -> Result<(), Failure> {
        let oldest = match self.find_and_measure(db).await {
            Err(failure) if failure.is_rolled_back() => {
                tracing::debug!("can't look for old snapshots: {}", failure.text());
                None
            }
            found => found?,
        };
        *lock(&self.oldest) = oldest;
        Ok(())
    }

    pub(super) fn warning(&self) -> Option<String> {
        let oldest = lock(&self.oldest);
        let Snapshot { holder, pages, .. } =
            oldest.as_ref().filter(|snapshot| snapshot.pages >= TOO_MANY_PAGES)?;
        Some(format!(
            "an old snapshot keeps PostgreSQL from removing old versions of rows, which slows busy \
             birds: one look-up has read {pages} pages. It belongs to {holder}. End that, or let it \
             finish soon"
        ))
    }

    /// A snapshot counts as old if the last check has found it, too. Once it has caused too many page reads, it is
    /// reported until it ends, and isn't measured again.
    async fn find_and_measure(&self, db: &Client) -> Result<Option<Snapshot>, Failure> {
        let samples = lock(&self.samples).clone();
        if samples.is_empty() {
            return Ok(None);
        }
        let Some(mut snapshot) = find_oldest(db).await? else { return Ok(None) };
        let last = lock(&self.oldest).clone();
        snapshot.pages = match last.filter(|last| last.horizon == snapshot.horizon) {
            None => 0,
            Some(last) if last.pages >= TOO_MANY_PAGES => last.pages,
            Some(_) => most_pages(db, &samples).await?,
        };
        Ok(Some(snapshot))
    }
}

/// Finds the oldest snapshot, and who holds it.
///
/// A transaction that has written counts in any database, because it holds back the horizon of all new snapshots. So
/// it is preferred to the sessions whose snapshots have the same horizon. The snapshot of a `VACUUM` doesn't count,
/// because it keeps no rows from being removed.
async fn find_oldest(db: &Client) -> Result<Option<Snapshot>, Failure> {
    let sql = format!(
        "SELECT horizon::text, holder FROM (
             SELECT a.backend_xid, 0, a.xact_start, {SESSION} FROM pg_stat_activity AS a
             UNION ALL SELECT p.transaction, 0, p.prepared, {PREPARED} FROM pg_prepared_xacts AS p
             UNION ALL SELECT xmin, 1, NULL, format('the replication slot %I', slot_name) FROM pg_replication_slots
             UNION ALL SELECT a.backend_xmin, 2, a.xact_start, {SESSION} FROM pg_stat_activity AS a
                 WHERE (a.datname <> current_database()) IS NOT TRUE AND a.pid <> pg_backend_pid()
                     AND a.pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
         ) AS holders (horizon, rank, since, holder)
         WHERE horizon IS NOT NULL ORDER BY age(horizon) DESC, rank, since NULLS FIRST LIMIT 1"
    );
    let Some(row) = db.query_typed(&sql, &[]).await?.pop() else { return Ok(None) };
    Ok(Some(Snapshot { horizon: row.try_get(0)?, holder: row.try_get(1)?, pages: 0 }))
}

/// Looks up each bird's row, and the first bird of its species that is due.
async fn most_pages(db: &Client, samples: &VecDeque<Sample>) -> Result<u64, Failure> {
    const EXPLAIN: &str = "EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON)";
    let mut sql = String::from(
        "SET LOCAL lock_timeout = 100; SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off;
         SET LOCAL enable_sort = off; SET LOCAL jit = off;",
    );
    for sample in samples {
        let flock = literal(&sample.flock);
        let species = literal(&sample.species);
        let name = literal(sample.name.as_str());
        let _ = write!(
            sql,
            "{EXPLAIN} SELECT stamp FROM flock_birds WHERE flock = {flock} AND name = {name};
             {EXPLAIN} SELECT name FROM flock_birds WHERE flock = {flock} AND species = {species}
                 AND wake_at <= (extract(epoch FROM now()) * 1e6)::bigint ORDER BY wake_at, name LIMIT 1;"
        );
    }
    let pages = |plan: &String| {
        let plan: Value = serde_json::from_str(plan).unwrap_or_default();
        let counters = ["Shared Hit Blocks", "Shared Read Blocks"];
        counters.iter().filter_map(|counter| plan[0]["Plan"][counter].as_u64()).sum::<u64>()
    };
    Ok(texts(db, &sql).await?.iter().map(pages).max().unwrap_or(0))
}
