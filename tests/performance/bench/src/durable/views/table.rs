//! The baseline: an ordinary table with an index on the view's key. Its statements are prepared, and
//! SQLite runs on the caller's thread.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use flock_faults::Store;
use futures_util::future::try_join_all;
use tokio_postgres::{Client, NoTls, Statement};

use super::nest::Listed;
use super::{PAGE, key, page_start};
use crate::calls::meter::median;
use crate::durable::bare::SQLITE_SETTINGS;
use crate::durable::database::Database;

const UPDATE: &str = "UPDATE orders SET due = $1 WHERE id = $2";

pub(super) struct Table {
    database: Database,
    rows: u32,
    updates: AtomicU32,
}

/// Begins a statement with a table of the numbers below `count`.
pub(super) fn numbers(count: u32) -> String {
    format!(
        "WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < {count})"
    )
}

/// Does now what the database would do in the background after many writes.
pub(super) fn settle(database: &Database) -> Result<()> {
    match database.server {
        Some(_) => database.execute("VACUUM ANALYZE").and_then(|()| database.execute("CHECKPOINT")),
        None => database.number("PRAGMA wal_checkpoint(TRUNCATE)").map(drop),
    }
}

impl Table {
    pub(super) fn new(store: Store, rows: u32) -> Result<Self> {
        let database = Database::new(store)?;
        let (mode, id) = match store {
            Store::Sqlite => ("PRAGMA journal_mode = WAL;", "integer"),
            Store::Postgres => ("", "bigint"),
        };
        database.execute(&format!(
            "{mode} CREATE TABLE orders (id {id} PRIMARY KEY, due bigint, title text, price bigint);
             {} INSERT INTO orders SELECT n, n * {} % 4294967296, 'item number 0 of the list', 1 FROM numbers;
             CREATE INDEX orders_by_due ON orders (due)",
            numbers(rows),
            key(1, 0),
        ))?;
        settle(&database)?;
        Ok(Self { database, rows, updates: AtomicU32::new(rows) })
    }

    pub(super) fn updates_per_second(&self, connections: u32, span: Duration) -> Result<f64> {
        let before = self.updates.load(Ordering::Relaxed);
        let next = |begun: Instant| {
            let number =
                (begun.elapsed() < span).then(|| self.updates.fetch_add(1, Ordering::Relaxed))?;
            Some((key(number % self.rows, number / self.rows), i64::from(number % self.rows)))
        };
        if self.database.server.is_some() {
            actix::System::new().block_on(async {
                let (clients, begun) = (
                    try_join_all((0..connections).map(|_| self.postgres(UPDATE))).await?,
                    Instant::now(),
                );
                try_join_all(clients.iter().map(async |(client, update)| {
                    while let Some((due, id)) = next(begun) {
                        client.execute(update, &[&due, &id]).await?;
                    }
                    anyhow::Ok(())
                }))
                .await
            })?;
        } else {
            let (all, begun) = (
                (0..connections).map(|_| self.sqlite()).collect::<Result<Vec<_>>>()?,
                Instant::now(),
            );
            let update = |db: rusqlite::Connection| {
                std::iter::from_fn(|| next(begun))
                    .try_for_each(|it| db.prepare_cached(UPDATE)?.execute(it).map(drop))
            };
            std::thread::scope(|scope| {
                let threads: Vec<_> =
                    all.into_iter().map(|db| scope.spawn(|| update(db))).collect();
                threads.into_iter().try_for_each(|it| {
                    anyhow::Ok(it.join().map_err(|_| anyhow!("a thread has panicked"))??)
                })
            })?;
        }
        Ok(f64::from(self.updates.load(Ordering::Relaxed) - before) / span.as_secs_f64())
    }

    /// The median time of these pages.
    pub(super) fn page_ms(&self, pages: Range<u32>) -> Result<f64> {
        let sql = format!(
            "SELECT due, id, title, price FROM orders WHERE due >= $1 ORDER BY due LIMIT {PAGE}"
        );
        actix::System::new().block_on(async {
            if self.database.server.is_some() {
                let (client, select) = self.postgres(&sql).await?;
                let row = |it: &tokio_postgres::Row| Listed {
                    due: it.get(0),
                    id: it.get(1),
                    title: it.get(2),
                    price: it.get(3),
                };
                return time(pages, async |start| {
                    Ok(client.query(&select, &[&start]).await?.iter().map(row).collect())
                })
                .await;
            }
            let db = self.sqlite()?;
            let row = |it: &rusqlite::Row<'_>| {
                Ok(Listed { due: it.get(0)?, id: it.get(1)?, title: it.get(2)?, price: it.get(3)? })
            };
            time(pages, async |start| {
                db.prepare_cached(&sql)?.query_and_then([start], row)?.collect()
            })
            .await
        })
    }

    async fn postgres(&self, sql: &str) -> Result<(Client, Statement)> {
        let (client, connection) = tokio_postgres::connect(&self.database.url(), NoTls).await?;
        actix::spawn(connection);
        let statement = client.prepare(sql).await?;
        Ok((client, statement))
    }

    fn sqlite(&self) -> Result<rusqlite::Connection> {
        let db = rusqlite::Connection::open(self.database.file())?;
        db.busy_timeout(Duration::from_secs(60))?;
        db.execute_batch(SQLITE_SETTINGS)?;
        Ok(db)
    }
}

async fn time(pages: Range<u32>, read: impl AsyncFn(i64) -> Result<Vec<Listed>>) -> Result<f64> {
    let mut times = Vec::new();
    for number in pages {
        let (sent, rows) = (Instant::now(), read(page_start(number)).await?);
        times.push(sent.elapsed().as_secs_f64() * 1e3);
        ensure!(rows.len() == PAGE, "a page is short");
    }
    Ok(median(times.into_iter()))
}
