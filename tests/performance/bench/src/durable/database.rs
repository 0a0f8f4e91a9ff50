//! A temporary store on a real disk.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use flock_faults::Store;
use harness::{Postgres, TempDir};

/// Dropping the value removes the data.
pub(crate) struct Database {
    /// `None` for SQLite.
    pub(super) server: Option<Postgres>,
    pub(super) folder: TempDir,
}

impl Database {
    pub(crate) fn new(store: Store) -> Result<Self> {
        Self::with(store, "")
    }

    /// `settings` are further lines for `postgresql.conf`.
    pub(super) fn with(store: Store, settings: &str) -> Result<Self> {
        let folder = TempDir::new()?;
        let stat = Command::new("stat").args(["-f", "-c", "%T"]).arg(folder.path()).output();
        let kind = String::from_utf8(stat.context("cannot run `stat`")?.stdout)?;
        ensure!(
            !matches!(kind.trim(), "tmpfs" | "ramfs"),
            "{} is in memory, where a sync costs nothing; set TMPDIR to a folder on a disk",
            std::env::temp_dir().display()
        );
        // The harness turns `fsync` off. With it, all settings for durability are the defaults.
        let server = (store == Store::Postgres)
            .then(|| Postgres::start_with(&format!("fsync = on\n{settings}")));
        Ok(Self { server: server.transpose()?, folder })
    }

    pub(crate) fn url(&self) -> String {
        let file = || format!("sqlite:{}", self.file().display());
        self.server.as_ref().map_or_else(file, Postgres::url)
    }

    /// The file of an SQLite store.
    pub(super) fn file(&self) -> PathBuf {
        self.folder.path().join("birds.db")
    }

    pub(super) fn execute(&self, sql: &str) -> Result<()> {
        match &self.server {
            Some(server) => server.query(sql).map(drop),
            None => Ok(rusqlite::Connection::open(self.file())?.execute_batch(sql)?),
        }
    }

    /// Makes a bird for each id, as a copy of the last one that waits for a slot. Needs PostgreSQL.
    pub(super) fn copy_last_waiting_row(
        &self,
        species: &str,
        ids: std::ops::Range<u64>,
    ) -> Result<()> {
        // A real slot is a hash of the name, and only says which nest looks after the row.
        self.execute(&format!(
            "INSERT INTO flock_birds (flock, name, species, stamp, status, slot, wake_at, record)
             SELECT flock, '{species}-' || n, species, stamp, status, n % 256, wake_at + 2 * (n / 20), record
             FROM (SELECT * FROM flock_birds WHERE species = '{species}' AND wake_at IS NOT NULL
                   ORDER BY wake_at DESC LIMIT 1) AS model
             CROSS JOIN generate_series({}, {} - 1) AS n",
            ids.start, ids.end
        ))?;
        self.execute("VACUUM ANALYZE flock_birds")?;
        self.execute("CHECKPOINT")
    }

    /// Runs a query whose result is one number.
    pub(super) fn number(&self, sql: &str) -> Result<i64> {
        Ok(match &self.server {
            Some(server) => server.query(sql)?.parse()?,
            None => {
                rusqlite::Connection::open(self.file())?.query_row(sql, [], |row| row.get(0))?
            }
        })
    }
}
