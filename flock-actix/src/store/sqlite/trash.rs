//! Removes trashed entries with their view rows, in batches. The caller has begun a transaction.

use std::ops::Range;

use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension as _};

use crate::store::sql::{SWEPT_AT_ONCE, TRASHED_AT_ONCE};
use crate::store::sqlite::changes::bytes;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::schema::has_table;

pub(super) fn add(
    db: &Connection,
    bird: (&str, &str),
    range: &Range<Bytes>,
) -> Result<(), Failure> {
    remove_first(db, bird, range, TRASHED_AT_ONCE)
}

/// Removes one batch. Returns whether there was any trash.
pub(super) fn sweep(db: &Connection, flock: &str) -> Result<bool, Failure> {
    let sql = "SELECT name, low, high FROM flock_trash WHERE flock = ?1 LIMIT 1";
    let read =
        |row: &rusqlite::Row<'_>| Ok((row.get::<_, String>(0)?, bytes(row, 1)?..bytes(row, 2)?));
    let Some((name, range)) = db.prepare_cached(sql)?.query_row([flock], read).optional()? else {
        return Ok(false);
    };
    let sql = "DELETE FROM flock_trash WHERE flock = ?1 AND name = ?2 AND high = ?3";
    db.prepare_cached(sql)?.execute((flock, &name, &range.end[..]))?;
    remove_first(db, (flock, &name), &range, SWEPT_AT_ONCE).map(|()| true)
}

/// Whether any flock has trash. A file that only older versions have opened lacks the table.
pub(super) fn exists(db: &Connection) -> Result<bool, Failure> {
    Ok(has_table(db, "flock_trash")?
        && db.prepare_cached("SELECT 1 FROM flock_trash")?.exists([])?)
}

pub(super) fn has_any(db: &Connection, flock: &str, name: &str) -> Result<bool, Failure> {
    let sql = "SELECT 1 FROM flock_trash WHERE flock = ?1 AND name = ?2";
    Ok(db.prepare_cached(sql)?.exists((flock, name))?)
}

/// Removes up to `most` entries, and notes the rest of the range.
fn remove_first(
    db: &Connection,
    (flock, name): (&str, &str),
    Range { start, end }: &Range<Bytes>,
    most: i64,
) -> Result<(), Failure> {
    const RANGE: &str =
        "FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key >= ?3 AND key < ?4";
    let mut find =
        db.prepare_cached(&format!("SELECT key {RANGE} ORDER BY key LIMIT 1 OFFSET {most}"))?;
    let rest =
        find.query_row((flock, name, &start[..], &end[..]), |row| bytes(row, 0)).optional()?;
    let piece = (flock, name, &start[..], &rest.as_ref().unwrap_or(end)[..]);
    db.prepare_cached(&format!("DELETE {RANGE}"))?.execute(piece)?;
    if has_table(db, "flock_view_rows")? {
        let sql = "DELETE FROM flock_view_rows WHERE view_id IN (SELECT id FROM flock_views WHERE flock = ?1)
                   AND name = ?2 AND source >= ?3 AND source < ?4";
        db.prepare_cached(sql)?.execute(piece)?;
    }
    if let Some(rest) = &rest {
        let sql = "INSERT INTO flock_trash VALUES (?1, ?2, ?3, ?4)
                   ON CONFLICT DO UPDATE SET low = min(low, ?3)";
        db.prepare_cached(sql)?.execute((flock, name, &rest[..], &end[..]))?;
    }
    Ok(())
}
