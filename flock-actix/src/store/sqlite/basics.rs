//! What the SQL of all parts builds on.

use std::time::SystemTime;

use rusqlite::{Connection, Params};

use crate::store::sql::integer;
use crate::store::sqlite::failure::Failure;

pub(super) fn select<T>(
    db: &Connection,
    sql: &str,
    values: impl Params,
    read: impl Fn(&rusqlite::Row<'_>) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    let mut statement = db.prepare_cached(sql)?;
    let mut rows = statement.query(values)?;
    // A loop, because collecting into a `Result` generates much more code for each caller.
    let mut found = Vec::new();
    while let Some(row) = rows.next()? {
        found.push(read(row)?);
    }
    Ok(found)
}

/// The store's clock is that of the machine, which all its nests share.
pub(super) fn now() -> i64 {
    integer(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros())
}
