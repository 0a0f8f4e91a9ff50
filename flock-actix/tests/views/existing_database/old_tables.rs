//! The client with which `hatch` runs the guide's two queries.

use std::path::PathBuf;

use rusqlite::{Connection, OptionalExtension as _};
use tokio_postgres::Client;

use super::shop::guide;
use crate::postgres::hold;
use crate::site::Site;

pub(super) enum OldTables {
    Postgres(Client),
    Sqlite(PathBuf),
}

impl OldTables {
    pub(super) async fn connect(site: &Site) -> Self {
        match site {
            Site::Sqlite(folder, _) => Self::Sqlite(folder.path().join("shop.db")),
            _ => Self::Postgres(hold(site, "SET ROLE shop; COMMIT").await),
        }
    }

    pub(super) async fn cents(&self, id: i64) -> anyhow::Result<Option<i64>> {
        let sql = query(0);
        Ok(match self {
            Self::Postgres(db) => db.query_opt(sql, &[&id]).await?.map(|row| row.get(0)),
            Self::Sqlite(file) => {
                Connection::open(file)?.query_row(sql, [id], |row| row.get(0)).optional()?
            }
        })
    }

    pub(super) async fn lines(&self, id: i64) -> anyhow::Result<Vec<(i64, i64, String)>> {
        let sql = query(1);
        match self {
            Self::Postgres(db) => {
                let rows = db.query(sql, &[&id]).await?;
                Ok(rows.iter().map(|row| (row.get(0), row.get(1), row.get(2))).collect())
            }
            Self::Sqlite(file) => {
                let db = Connection::open(file)?;
                let mut statement = db.prepare(sql)?;
                let rows = statement.query_map([id], |row| row.try_into())?;
                Ok(rows.collect::<Result<_, _>>()?)
            }
        }
    }
}

fn query(line: usize) -> &'static str {
    guide("SELECT cents FROM old_wallets").lines().nth(line).unwrap()
}
