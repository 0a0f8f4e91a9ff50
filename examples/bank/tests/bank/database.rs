//! A temporary store, which a test reads and writes in SQL.

use anyhow::{Result, ensure};
use harness::{Postgres, TempDir, retry};
use rusqlite::Connection;
use rusqlite::types::ValueRef;

pub(crate) const BALANCES: &str = "SELECT account, balance FROM bank_balances ORDER BY account";

/// The accounts whose ledger doesn't agree with their balance, or that have only lines.
const DISAGREEMENTS: &str = "
    SELECT account, sum(cents) FROM (
        SELECT account, opening - balance AS cents FROM bank_balances
        UNION ALL SELECT account, cents FROM bank_ledger
    ) AS amounts GROUP BY account HAVING sum(cents) <> 0";

pub(crate) enum Database {
    /// The folder of `bank.db`.
    Sqlite(TempDir),
    Postgres(Postgres),
}

impl Database {
    pub(crate) fn sqlite() -> Result<Self> {
        Ok(Self::Sqlite(TempDir::in_memory()?))
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Sqlite(folder) => format!("sqlite:{}", folder.path().join("bank.db").display()),
            Self::Postgres(server) => server.url(),
        }
    }

    pub(crate) fn credit(&self, account: usize, args: &str) -> Result<()> {
        let into = "INSERT INTO flock_inbox_bank (bird, method, args)";
        self.query(&format!("{into} VALUES ('account-{account}', 'credit', '{args}')")).map(drop)
    }

    pub(crate) fn ensure_ledger_agrees(&self) -> Result<()> {
        let rows = self.query(DISAGREEMENTS)?;
        ensure!(rows.is_empty(), "the ledger doesn't agree with the balances: {rows:?}");
        Ok(())
    }

    /// Waits until the query returns these rows.
    pub(crate) fn wait_for(&self, sql: &str, expected: &[impl AsRef<str>]) -> Result<()> {
        let expected: Vec<_> = expected.iter().map(AsRef::as_ref).collect();
        retry(|| {
            let rows = self.query(sql)?;
            ensure!(rows == expected, "{sql}\nreturns {rows:?}\ninstead of {expected:?}");
            Ok(())
        })
    }

    /// Returns the rows, with `|` between the columns.
    pub(crate) fn query(&self, sql: &str) -> Result<Vec<String>> {
        match self {
            Self::Sqlite(folder) => {
                query_sqlite(&Connection::open(folder.path().join("bank.db"))?, sql)
            }
            Self::Postgres(server) => {
                let trim = |row: &str| row.split('|').map(str::trim).collect::<Vec<_>>().join("|");
                Ok(server.query(sql)?.lines().map(trim).collect())
            }
        }
    }
}

pub(crate) fn on_sqlite(test: fn(&Database) -> Result<()>) -> Result<()> {
    test(&Database::sqlite()?)
}

pub(crate) fn on_postgres(test: fn(&Database) -> Result<()>) -> Result<()> {
    if Postgres::is_installed() { test(&Database::Postgres(Postgres::start()?)) } else { Ok(()) }
}

fn query_sqlite(connection: &Connection, sql: &str) -> Result<Vec<String>> {
    connection.busy_timeout(harness::PATIENCE)?;
    let mut statement = connection.prepare(sql)?;
    let columns = statement.column_count();
    let rows = statement.query_and_then([], |row| {
        let text = |column| match row.get_ref(column)? {
            ValueRef::Integer(number) => anyhow::Ok(number.to_string()),
            other => Ok(other.as_str()?.to_owned()),
        };
        Ok((0..columns).map(text).collect::<Result<Vec<_>>>()?.join("|"))
    })?;
    rows.collect()
}
