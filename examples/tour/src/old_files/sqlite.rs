//! The file of version 0.1.0: an SQLite database with the table `tickers (name, position)`.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use rusqlite::{Connection, OpenFlags, Row, ffi};

use super::Positions;

/// How long to wait for SQLite's lock. A frozen process could hold it indefinitely.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Version 0.1.0 set no application id, and made no other table.
const IS_OLD_FILE: &str = "
    SELECT (SELECT application_id FROM pragma_application_id) = 0
       AND (SELECT group_concat(name) FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite%') IS 'tickers'
       AND (SELECT group_concat(name) FROM pragma_table_info('tickers')) IS 'name,position'";

/// Returns `None` for any other database.
pub(super) fn read(path: &Path) -> anyhow::Result<Option<Positions>> {
    let db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    db.busy_timeout(LOCK_TIMEOUT)?;
    match db.query_row(IS_OLD_FILE, [], |row| row.get(0)) {
        Ok(true) => positions(&db).map(Some),
        Ok(false) => Ok(None),
        // A nest was killed while it created the file. Only a writer can roll that back.
        Err(rusqlite::Error::SqliteFailure(e, _))
            if e.extended_code == ffi::SQLITE_READONLY_ROLLBACK =>
        {
            Ok(None)
        }
        Err(e) => Err(e.into()),
    }
}

fn positions(db: &Connection) -> anyhow::Result<Positions> {
    let mut positions = Positions::new();
    let mut query = db.prepare("SELECT position, name FROM tickers")?;
    let mut rows = query.query([])?;
    while let Some(row) = rows.next()? {
        let name: String = row.get(1)?;
        let position = position_in(row).with_context(|| damaged(&name))?;
        positions.insert(name, position);
    }
    Ok(positions)
}

fn position_in(row: &Row<'_>) -> Option<u64> {
    row.get::<_, i64>(0).ok()?.try_into().ok()
}

fn damaged(ticker: &str) -> String {
    format!("the position of {ticker:?} is damaged: it must be a whole number, and not negative")
}
