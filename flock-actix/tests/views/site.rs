//! The nests of a store of any kind, and its own SQL client.

#[macro_use]
#[path = "../common/stores.rs"]
mod stores;

use std::path::Path;
use std::process::Command;

use flock_actix::views::{View, ViewError};
use flock_actix::watching::Problem;
use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::types::Value;
use rusqlite::{Batch, Connection};

use crate::shop::Order;
pub(crate) use crate::site::stores::Site;
use crate::site::stores::SqliteClient;
use crate::waiting::wait_until;

impl Site {
    pub(crate) fn sqlite3() -> Option<Self> {
        flock_browser::is_available("sqlite3", Command::new("sqlite3").arg("-version"))
            .then(|| Self::Sqlite(TempDir::new().unwrap(), SqliteClient::Program))
    }

    pub(crate) fn repeatable_read() -> Option<Self> {
        Self::postgres_with("default_transaction_isolation = 'repeatable read'")
    }

    pub(crate) fn counting_statements() -> Option<Self> {
        Self::postgres_with("shared_preload_libraries = pg_stat_statements")
    }

    pub(crate) fn publishing() -> Option<Self> {
        Self::postgres_with("wal_level = logical")
    }

    /// A database that takes any bytes as a text.
    pub(crate) fn sql_ascii() -> Option<Self> {
        let site = Self::postgres()?;
        let Self::Postgres(server) = &site else { unreachable!() };
        let mut psql = server.postgres_command("psql").unwrap();
        psql.args(["-c", "DROP DATABASE postgres"]);
        psql.args(["-c", "CREATE DATABASE postgres ENCODING SQL_ASCII TEMPLATE template0"]);
        let output = psql.arg(server.url() + "?dbname=template1").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Some(site)
    }

    /// A single nest with orders, and the views that `add` gives it.
    pub(crate) async fn nest(&self, add: impl FnOnce(Builder) -> Builder) -> Flock {
        add(self.builder().species::<Order>()).local().await.unwrap()
    }

    /// Runs SQL, and returns the rows with `|` between their columns, or the error.
    pub(crate) fn sql(&self, sql: &str) -> Result<String, String> {
        let text = match self {
            Self::Memory(_) => panic!("the store in memory has no SQL"),
            Self::Postgres(server) => server.query(sql).map_err(|error| format!("{error:#}"))?,
            Self::Sqlite(folder, SqliteClient::Program) => run_sqlite3(folder.path(), sql)?,
            Self::Sqlite(folder, SqliteClient::Library) => {
                run_in_library(folder.path(), sql).map_err(|error| error.to_string())?
            }
        };
        let row = |line: &str| line.split('|').map(str::trim).collect::<Vec<_>>().join("|");
        Ok(text.lines().map(row).collect::<Vec<_>>().join("\n"))
    }

    pub(crate) async fn until_sql(&self, sql: &str, expected: &str) {
        wait_until(&format!("{sql} gives {expected}"), async || {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            self.sql(sql).is_ok_and(|output| output == expected)
        })
        .await;
    }
}

fn run_sqlite3(folder: &Path, sql: &str) -> Result<String, String> {
    let mut sqlite3 = Command::new("sqlite3");
    sqlite3.args(["-cmd", ".timeout 30000", "shop.db", sql]).current_dir(folder);
    let output = sqlite3.output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8(output.stderr).unwrap());
    }
    Ok(String::from_utf8(output.stdout).unwrap())
}

/// Returns what `sqlite3` would print.
fn run_in_library(folder: &Path, sql: &str) -> rusqlite::Result<String> {
    let db = Connection::open(folder.join("shop.db"))?;
    db.busy_timeout(PATIENCE)?;
    db.pragma_update(None, "foreign_keys", false)?;
    let as_text = |value: Value| -> rusqlite::Result<String> {
        db.query_row("SELECT coalesce(CAST(?1 AS TEXT), '')", [value], |row| row.get(0))
    };
    let mut lines = Vec::new();
    let mut statements = Batch::new(&db, sql);
    while let Some(mut statement) = statements.next()? {
        let columns = statement.column_count();
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next()? {
            let cells = (0..columns).map(|column| as_text(row.get(column)?));
            lines.push(cells.collect::<Result<Vec<_>, _>>()?.join("|"));
        }
    }
    Ok(lines.join("\n"))
}

/// All rows of a view, once it is complete.
pub(crate) async fn filled<V: View>(nest: &Flock) -> Vec<V> {
    let waited = tokio::time::timeout(PATIENCE, nest.view::<V>().filled()).await;
    assert_eq!(waited, Ok(Ok(())), "{:?}", nest.health());
    nest.view::<V>().all().await.unwrap()
}

pub(crate) async fn missing<V: View>(nest: &Flock) -> u64 {
    match nest.view::<V>().count().await {
        Err(ViewError::Incomplete { missing, .. }) => missing,
        other => other.map(|_| 0).unwrap(),
    }
}

pub(crate) async fn until_reported(nest: &Flock, words: &[&str]) {
    let is_it = |problem: &Problem| words.iter().all(|word| problem.to_string().contains(word));
    wait_until(&format!("health says {words:?}"), async || {
        nest.health().problems.iter().any(is_it)
    })
    .await;
}
