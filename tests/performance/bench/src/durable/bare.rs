//! The baseline: writes rows that a nest has made, with the stores' own statements and settings, but
//! without Flock. It has one connection, prepares its statements, and encodes nothing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flock_faults::Store;
use tokio::runtime::Runtime;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, NoTls, Statement};

use super::child::FLOCK;
use super::database::Database;
use super::nest::{Load, Nest, Species, Speed};
use crate::calls::meter::median;

/// In the order of the ids, in which the callers take the birds.
const SELECT: &str =
    "SELECT name, stamp, slot, record FROM flock_birds ORDER BY length(name), name";

const SQLITE_SETTINGS: &str = "
    PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; PRAGMA cache_size = -8192;";

const SQLITE_UPDATE: &str = "
    UPDATE flock_birds SET stamp = ?4, record = ?5
    WHERE flock = ?1 AND name = ?2 AND stamp IN (?3, ?4)";

/// What the PostgreSQL store executes.
pub(super) const FUNCTION: &str = "
    SELECT flock_write($1, $2, $3, $4, $5, $6, $7, $8, $9,
        NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL,
        NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)";

/// Does less than [`FUNCTION`]: it can't create rows, and the batches of two nests could deadlock.
pub(super) const ONE_UPDATE: &str = "
    WITH changed AS (
        UPDATE flock_birds AS bird SET stamp = new.stamp, record = new.record
        FROM unnest($2, $4, $5, $9) AS new (name, seen, stamp, record)
        WHERE bird.flock = $1 AND bird.name = new.name AND bird.stamp IN (new.seen, new.stamp)
        RETURNING bird.stamp)
    SELECT ARRAY(SELECT stamp FROM changed)";

pub(super) struct Bare {
    rows: Vec<Row>,
    connection: Connection,
    /// A database of its own, so that no nest competes for its locks.
    _database: Database,
}

struct Row {
    name: String,
    stamp: i64,
    slot: i16,
    record: Vec<u8>,
}

enum Connection {
    Sqlite(rusqlite::Connection),
    Postgres(Client, Statement, Runtime),
}

impl Bare {
    /// Lets a nest store this many birds, and takes over their rows. `sql` is for PostgreSQL.
    pub(super) fn new(store: Store, birds: u64, sql: &str) -> Result<Self> {
        let database = Database::new(store)?;
        let mut nest = Nest::start(&database)?;
        nest.run(Load {
            species: Species::Durable,
            birds,
            callers: birds.min(256),
            span: Duration::ZERO,
        })?;
        nest.leave()?;
        let (connection, rows) = match store {
            Store::Sqlite => open_sqlite(&database)?,
            Store::Postgres => open_postgres(&database, sql)?,
        };
        ensure!(rows.len() as u64 == birds, "{birds} birds have left {} rows", rows.len());
        Ok(Self { rows, connection, _database: database })
    }

    /// Writes all rows in batches, again and again until the time has passed.
    pub(super) fn run(&mut self, batch: usize, span: Duration) -> Result<Speed> {
        let (begun, mut done, mut times) = (Instant::now(), 0, Vec::new());
        while done == 0 || begun.elapsed() < span {
            for rows in self.rows.chunks_mut(batch) {
                let sent = Instant::now();
                let written = self.connection.commit(rows)?;
                times.push(sent.elapsed().as_secs_f64() * 1e3);
                ensure!(written == rows.len(), "the store has refused a row");
                rows.iter_mut().for_each(|row| row.stamp = row.next_stamp());
                done += rows.len() as u64;
            }
        }
        let per_second = done as f64 / begun.elapsed().as_secs_f64();
        Ok(Speed { done, per_second, p50_ms: median(times.into_iter()) })
    }
}

impl Row {
    const fn next_stamp(&self) -> i64 {
        self.stamp.wrapping_add(1)
    }
}

impl Connection {
    /// Returns how many rows it has written.
    fn commit(&mut self, rows: &[Row]) -> Result<usize> {
        match self {
            Self::Sqlite(db) => {
                db.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;
                let (mut update, mut written) = (db.prepare_cached(SQLITE_UPDATE)?, 0);
                for row in rows {
                    written += update.execute((
                        FLOCK,
                        &row.name,
                        row.stamp,
                        row.next_stamp(),
                        &row.record,
                    ))?;
                }
                db.prepare_cached("COMMIT")?.execute([])?;
                Ok(written)
            }
            Self::Postgres(client, statement, runtime) => {
                let values: [&(dyn ToSql + Sync); 9] = [
                    &FLOCK,
                    &column(rows, |row| &row.name),
                    &column(rows, |_| "durable"),
                    &column(rows, |row| row.stamp),
                    &column(rows, Row::next_stamp),
                    &column(rows, |_| "live"),
                    &column(rows, |row| row.slot),
                    &column(rows, |_| None::<i64>),
                    &column(rows, |row| &row.record),
                ];
                let result = runtime.block_on(client.query_one(&*statement, &values))?;
                Ok(result.try_get::<_, Vec<i64>>(0)?.len())
            }
        }
    }
}

fn column<'a, T>(rows: &'a [Row], field: impl Fn(&'a Row) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}

fn open_sqlite(database: &Database) -> Result<(Connection, Vec<Row>)> {
    let db = rusqlite::Connection::open(database.file())?;
    db.execute_batch(SQLITE_SETTINGS)?;
    let read = |row: &rusqlite::Row<'_>| {
        Ok(Row { name: row.get(0)?, stamp: row.get(1)?, slot: row.get(2)?, record: row.get(3)? })
    };
    let rows = db.prepare(SELECT)?.query_map([], read)?.collect::<Result<_, _>>()?;
    Ok((Connection::Sqlite(db), rows))
}

fn open_postgres(database: &Database, sql: &str) -> Result<(Connection, Vec<Row>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (client, connection) = runtime.block_on(tokio_postgres::connect(&database.url(), NoTls))?;
    runtime.spawn(connection);
    // As in `FUNCTION`, so that `ONE_UPDATE` doesn't read the whole table for each batch.
    runtime.block_on(client.batch_execute("SET enable_seqscan = off"))?;
    let types = [
        Type::TEXT,
        Type::TEXT_ARRAY,
        Type::TEXT_ARRAY,
        Type::INT8_ARRAY,
        Type::INT8_ARRAY,
        Type::TEXT_ARRAY,
        Type::INT2_ARRAY,
        Type::INT8_ARRAY,
        Type::BYTEA_ARRAY,
    ];
    let statement = runtime.block_on(client.prepare_typed(sql, &types))?;
    let read = |row: tokio_postgres::Row| Row {
        name: row.get(0),
        stamp: row.get(1),
        slot: row.get(2),
        record: row.get(3),
    };
    let rows = runtime.block_on(client.query(SELECT, &[]))?.into_iter().map(read).collect();
    Ok((Connection::Postgres(client, statement, runtime), rows))
}
