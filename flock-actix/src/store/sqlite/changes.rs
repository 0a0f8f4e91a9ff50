//! The SQL for the entries and receipts of birds. The caller has begun a transaction.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::BirdName;
use rusqlite::{Connection, OptionalExtension as _};

use crate::store::sql::{EXPIRED_AT_ONCE, integer};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::{inbox, trash};
use crate::store::{Bounds, Changes, LOG_KEYS, Receipt};

pub(super) fn apply(
    db: &Connection,
    (flock, name): (&str, &str),
    changes: &Changes,
    now: i64,
) -> Result<(), Failure> {
    if changes.clears_entries {
        let sql = "DELETE FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key < ?3";
        db.prepare_cached(sql)?.execute((flock, name, LOG_KEYS))?;
    }
    changes.trashed_ranges.iter().try_for_each(|range| trash::add(db, (flock, name), range))?;
    changes.taken_rows.iter().try_for_each(|id| inbox::take(db, flock, id))?;
    for range in &changes.cleared_ranges {
        let sql =
            "DELETE FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key >= ?3 AND key < ?4";
        db.prepare_cached(sql)?.execute((flock, name, &range.start[..], &range.end[..]))?;
    }
    if !changes.entries.is_empty() {
        let mut put = db.prepare_cached("REPLACE INTO flock_entries VALUES (?1, ?2, ?3, ?4)")?;
        let sql = "DELETE FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key = ?3";
        let mut remove = db.prepare_cached(sql)?;
        for (key, value) in &changes.entries {
            match value {
                Some(value) => put.execute((flock, name, &key[..], &value[..]))?,
                None => remove.execute((flock, name, &key[..]))?,
            };
        }
    }
    for (key, receipt) in &changes.receipts {
        let expires_at = now.saturating_add(integer(receipt.life.as_micros()));
        let mut put =
            db.prepare_cached("REPLACE INTO flock_receipts VALUES (?1, ?2, ?3, ?4, ?5)")?;
        put.execute((flock, name, &key[..], expires_at, &receipt.value[..]))?;
    }
    Ok(())
}

/// Does the work of the trigger `flock_remove_copies`, which may be turned off.
pub(super) fn remove_copies(db: &Connection, flock: &str, name: &str) -> Result<(), Failure> {
    let sql = "DELETE FROM flock_receipts WHERE flock = ?1 AND name = ?2 AND key >= x'63' AND key < x'64'";
    db.prepare_cached(sql)?.execute((flock, name))?;
    Ok(())
}

pub(super) fn entries(
    db: &Connection,
    (flock, name): (&str, &str),
    after: &[u8],
    bounds: Bounds,
) -> Result<Vec<(Bytes, Bytes)>, Failure> {
    let mut select = db.prepare_cached(
        "SELECT key, value FROM flock_entries WHERE flock = ?1 AND name = ?2 AND key > ?3
         ORDER BY key LIMIT ?4",
    )?;
    let mut rows = select.query((flock, name, after, integer(bounds.entries)))?;
    let (mut page, mut size) = (Vec::new(), 0);
    while (page.is_empty() || size < bounds.bytes)
        && let Some(row) = rows.next()?
    {
        let (key, value) = (bytes(row, 0)?, bytes(row, 1)?);
        size += key.len() + value.len();
        page.push((key, value));
    }
    Ok(page)
}

/// Returns all entries of a bird, unless they exceed `bounds`. `length` doesn't read a value.
pub(super) fn entries_if_few(
    db: &Connection,
    (flock, name): (&str, &str),
    bounds: Bounds,
) -> Result<Option<Vec<(Bytes, Bytes)>>, Failure> {
    let mut select = db.prepare_cached(
        "SELECT count(*), coalesce(sum(bytes), 0) FROM (
             SELECT length(key) + length(value) AS bytes FROM flock_entries
             WHERE flock = ?1 AND name = ?2 LIMIT ?3)",
    )?;
    let values = (flock, name, integer(bounds.entries.saturating_add(1)));
    match select.query_row(values, |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)))? {
        (0, _) => Ok(Some(Vec::new())),
        (count, size) if count > integer(bounds.entries) || size > integer(bounds.bytes) => {
            Ok(None)
        }
        _ => entries(db, (flock, name), &[], bounds).map(Some),
    }
}

pub(super) fn receipts(
    db: &Connection,
    flock: &str,
    wanted: &[(BirdName, Bytes)],
    most_bytes: usize,
    now: i64,
) -> Result<Vec<Option<Bytes>>, Failure> {
    let mut select = db.prepare_cached(
        "SELECT value FROM flock_receipts
         WHERE flock = ?1 AND name = ?2 AND key = ?3 AND +expires_at > ?4",
    )?;
    let (mut found, mut size) = (Vec::with_capacity(wanted.len()), 0);
    for (name, key) in wanted {
        let values = (flock, name.as_str(), &key[..], now);
        let value = select.query_row(values, |row| bytes(row, 0)).optional()?;
        size += value.as_ref().map_or(0, Bytes::len);
        found.push(value);
        if size >= most_bytes {
            break;
        }
    }
    Ok(found)
}

/// The keys of a bird's receipts, unless it has more than `most`.
pub(super) fn keys_if_few(
    db: &Connection,
    (flock, name): (&str, &str),
    most: usize,
) -> Result<Option<Vec<Bytes>>, Failure> {
    let sql = "SELECT key FROM flock_receipts WHERE flock = ?1 AND name = ?2";
    let mut select = db.prepare_cached(sql)?;
    let mut rows = select.query((flock, name))?;
    let mut keys = Vec::new();
    while let Some(row) = rows.next()? {
        if keys.len() == most {
            return Ok(None);
        }
        keys.push(bytes(row, 0)?);
    }
    Ok(Some(keys))
}

pub(super) fn list_receipts(
    db: &Connection,
    (flock, name): (&str, &str),
    (after, before): (&[u8], &[u8]),
    bounds: Bounds,
    now: i64,
) -> Result<Vec<(Bytes, Receipt)>, Failure> {
    let mut select = db.prepare_cached(
        "SELECT key, value, expires_at - ?5 FROM flock_receipts
         WHERE flock = ?1 AND name = ?2 AND key > ?3 AND key < ?4 AND +expires_at > ?5
         ORDER BY key LIMIT ?6",
    )?;
    let mut rows = select.query((flock, name, after, before, now, integer(bounds.entries)))?;
    let (mut page, mut size) = (Vec::new(), 0);
    while (page.is_empty() || size < bounds.bytes)
        && let Some(row) = rows.next()?
    {
        let life = Duration::from_micros(row.get::<_, i64>(2)?.unsigned_abs());
        let receipt = Receipt { value: bytes(row, 1)?, life };
        size += receipt.value.len();
        page.push((bytes(row, 0)?, receipt));
    }
    Ok(page)
}

/// Returns how many receipts it has removed.
pub(super) fn expire(db: &Connection, flock: &str, now: i64) -> Result<usize, Failure> {
    let sql = "
        DELETE FROM flock_receipts WHERE (flock, name, key) IN (
            SELECT flock, name, key FROM flock_receipts INDEXED BY flock_receipts_expiring
            WHERE flock = ?1 AND expires_at <= ?2 LIMIT ?3)";
    Ok(db.execute(sql, (flock, now, EXPIRED_AT_ONCE))?)
}

pub(super) fn bytes(row: &rusqlite::Row<'_>, column: usize) -> rusqlite::Result<Bytes> {
    row.get::<_, Vec<u8>>(column).map(Bytes::from)
}
