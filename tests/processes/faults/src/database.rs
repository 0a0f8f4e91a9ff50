//! A store that a test also uses in SQL.

use anyhow::Result;
use harness::{PATIENCE, Postgres, TempDir};

use crate::cluster::Store;

pub(crate) enum Database {
    Sqlite(TempDir),
    Postgres(Postgres),
}

impl Database {
    pub(crate) fn new(store: Store) -> Result<Self> {
        Ok(match store {
            Store::Sqlite => Self::Sqlite(TempDir::in_memory()?),
            Store::Postgres => Self::Postgres(Postgres::start_for_nests()?),
        })
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Sqlite(folder) => format!("sqlite:{}", folder.path().join("store.db").display()),
            Self::Postgres(server) => server.url(),
        }
    }

    pub(crate) fn number(&self, sql: &str) -> Result<i64> {
        match self {
            Self::Postgres(server) => Ok(server.query(sql)?.trim().parse()?),
            Self::Sqlite(folder) => Ok(open(folder)?.query_row(sql, [], |row| row.get(0))?),
        }
    }

    pub(crate) fn execute(&self, sql: &str) -> Result<()> {
        match self {
            Self::Postgres(server) => server.query(sql).map(drop),
            Self::Sqlite(folder) => Ok(open(folder)?.execute_batch(sql)?),
        }
    }
}

fn open(folder: &TempDir) -> Result<rusqlite::Connection> {
    let db = rusqlite::Connection::open(folder.path().join("store.db"))?;
    db.busy_timeout(PATIENCE)?;
    Ok(db)
}
