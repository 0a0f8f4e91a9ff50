//! The users' positions, in one SQLite file that all nests share.

use std::sync::{Mutex, OnceLock, PoisonError};

use actix_web::rt::task::spawn_blocking;
use anyhow::{Context as _, Result, anyhow};
use rusqlite::Connection;

/// A static, because a bird's arguments are sent between nests and can't contain a connection.
static CONNECTION: OnceLock<Mutex<Connection>> = OnceLock::new();

/// Opens or creates the database for all birds of this process.
pub(crate) fn open(path: &str) -> Result<()> {
    let connection = Connection::open(path)?;
    // With `NORMAL`, a commit survives a killed process, but may be lost in a power cut.
    connection.execute_batch(
        "PRAGMA journal_mode = WAL;
         PRAGMA synchronous = NORMAL;
         CREATE TABLE IF NOT EXISTS positions (user TEXT PRIMARY KEY, position INTEGER NOT NULL)",
    )?;
    CONNECTION.set(Mutex::new(connection)).map_err(|_| anyhow!("the store is already open"))
}

/// The saved position; 0 for a new user.
pub(crate) async fn load(user: String) -> Result<i64> {
    let sql = "SELECT coalesce(max(position), 0) FROM positions WHERE user = ?1";
    run(move |db| db.query_row(sql, [user], |row| row.get(0))).await
}

/// Saves a position unless a greater one is stored, so the order of writes doesn't matter.
pub(crate) async fn save(user: String, position: i64) -> Result<()> {
    let sql = "INSERT INTO positions VALUES (?1, ?2)
               ON CONFLICT DO UPDATE SET position = ?2 WHERE position < ?2";
    run(move |db| db.execute(sql, (user, position)).map(drop)).await
}

/// Runs a query on another thread, because a blocked bird would delay all birds on its thread.
async fn run<T: Send + 'static>(
    query: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
) -> Result<T> {
    let db = CONNECTION.get().context("the store isn't open")?;
    Ok(spawn_blocking(|| query(&db.lock().unwrap_or_else(PoisonError::into_inner))).await??)
}
