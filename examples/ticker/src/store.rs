//! Stores each user's position in the price series, in one SQLite file that all nests share.

use std::sync::{Arc, Mutex, PoisonError};

use actix_web::rt::task::spawn_blocking;
use anyhow::Result;
use rusqlite::Connection;

#[derive(Clone)]
pub(crate) struct Store(Arc<Mutex<Connection>>);

impl Store {
    /// Opens or creates the database.
    pub(crate) fn open(path: &str) -> Result<Self> {
        let connection = Connection::open(path)?;
        // With `NORMAL`, a commit survives a killed process, but may be lost in a power cut.
        connection.execute_batch(
        "PRAGMA journal_mode = WAL;
             PRAGMA synchronous = NORMAL;
             CREATE TABLE IF NOT EXISTS positions (user TEXT PRIMARY KEY, position INTEGER NOT NULL)",
    )?;
        Ok(Self(Arc::new(Mutex::new(connection))))
    }

    /// The saved position; 0 for a new user.
    pub(crate) async fn load(&self, user: String) -> Result<i64> {
        let sql = "SELECT coalesce(max(position), 0) FROM positions WHERE user = ?1";
        self.run(move |db| db.query_row(sql, [user], |row| row.get(0))).await
    }

    /// Saves a position unless a greater one is stored, so the order of writes doesn't matter.
    pub(crate) async fn save(&self, user: String, position: i64) -> Result<()> {
        let sql = "INSERT INTO positions VALUES (?1, ?2)
                   ON CONFLICT DO UPDATE SET position = ?2 WHERE position < ?2";
        self.run(move |db| db.execute(sql, (user, position)).map(drop)).await
    }

    /// Runs a query on another thread, because a blocked bird would delay all birds on its thread.
    async fn run<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T> {
        let db = self.0.clone();
        Ok(spawn_blocking(move || query(&db.lock().unwrap_or_else(PoisonError::into_inner)))
            .await??)
    }
}
