//! The SQL of each operation. The caller has begun a transaction.
//!
//! `INDEXED BY` makes a query fail instead of scanning the table, whatever statistics the file has.

use std::time::Duration;

use flock_proto::BirdName;
use rusqlite::{Connection, OptionalExtension as _, params};

use crate::store::sql::{
    EXPIRED_AT_ONCE, age, integer, page_start, parse_name, parse_status, select_species,
    status_text,
};
use crate::store::sqlite::basics::{now, select};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::{changes, inbox};
use crate::store::{
    Bounds, DueQuery, ListedBird, ListedNest, NestRow, Preview, Row, Status, WakeUp, Write,
};

/// The usual write. SQLite rewrites the index entries of every column that an `UPDATE` sets, even
/// to its old value, so this sets none that is indexed.
const UPDATE_RECORD: &str = "
    UPDATE flock_birds SET stamp = ?4, record = ?8
    WHERE flock = ?1 AND name = ?2 AND stamp IN (?3, ?4)
      AND +species = ?5 AND +status = ?6 AND +wake_at IS ?7 AND +deleted_at IS ?9";

const UPDATE_ROW: &str = "
    UPDATE flock_birds
    SET stamp = ?4, species = ?5, status = ?6, wake_at = ?7, record = ?8, deleted_at = ?9
    WHERE flock = ?1 AND name = ?2 AND stamp IN (?3, ?4)";

pub(super) const INSERT: &str = "
    INSERT INTO flock_birds (flock, name, slot, stamp, species, status, wake_at, record, deleted_at)
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9) ON CONFLICT DO NOTHING";

pub(super) fn commit(db: &Connection, flock: &str, writes: &[Write]) -> Result<Vec<bool>, Failure> {
    let mut update_record = db.prepare_cached(UPDATE_RECORD)?;
    let mut update_row = db.prepare_cached(UPDATE_ROW)?;
    let mut insert = db.prepare_cached(INSERT)?;
    let now = now();
    let refused_groups = refused_groups(db, flock, writes)?;
    let write = |write: &Write| {
        if write.is_in_any(&refused_groups) {
            return Ok(false);
        }
        let Write { row, changes, .. } = write;
        let seen = write.condition(inbox::has_all(db, &changes.required_rows)?);
        let Row { stamp, species, wake_at, .. } = row;
        let (name, status, record) = (row.name.as_str(), status_text(row.status), &row.record[..]);
        let deleted_at = write.row.is_expirable_marker().then_some(now);
        let values = |third: Option<i64>| {
            (flock, name, third, stamp, species, status, wake_at, record, deleted_at)
        };
        let is_accepted = (seen.is_none() && insert.execute(values(Some(row.slot().into())))? == 1)
            || update_record.execute(values(seen))? == 1
            || update_row.execute(values(seen))? == 1;
        if is_accepted {
            if row.status == Status::Deleted {
                changes::remove_copies(db, flock, name)?;
            }
            changes::apply(db, (flock, name), changes, now)?;
        }
        Ok(is_accepted)
    };
    writes.iter().map(write).collect()
}

/// Returns the groups in which some write's condition fails. No stamp changes between this check and the writes,
/// because the transaction has the only write lock.
fn refused_groups(db: &Connection, flock: &str, writes: &[Write]) -> Result<Vec<u64>, Failure> {
    let mut refused = Vec::new();
    for write in writes {
        let Some(group) = write.group.filter(|group| !refused.contains(group)) else { continue };
        let stamp = stamp_of(db, flock, &write.row.name)?;
        if !write.fits(stamp, inbox::has_all(db, &write.changes.required_rows)?) {
            refused.push(group);
        }
    }
    Ok(refused)
}

pub(super) fn stamp_of(
    db: &Connection,
    flock: &str,
    name: &BirdName,
) -> Result<Option<i64>, Failure> {
    let sql = "SELECT stamp FROM flock_birds WHERE flock = ?1 AND name = ?2";
    Ok(db.prepare_cached(sql)?.query_row((flock, name.as_str()), |row| row.get(0)).optional()?)
}

pub(super) fn preview(
    db: &Connection,
    flock: &str,
    names: Vec<BirdName>,
    bounds: Bounds,
) -> Result<Vec<Preview>, Failure> {
    let mut select = db.prepare_cached(
        "SELECT species, stamp, status, wake_at, CASE WHEN length(record) <= ?3 THEN record ELSE x'' END,
             length(record)
         FROM flock_birds WHERE flock = ?1 AND name = ?2",
    )?;
    let mut found = Vec::with_capacity(names.len());
    for name in names {
        if let Some(row) = select.query((flock, name.as_str(), integer(bounds.bytes)))?.next()? {
            let status = parse_status(&row.get::<_, String>(2)?)?;
            let record: Vec<u8> = row.get(4)?;
            let omitted = (row.get::<_, u32>(5)? as usize).saturating_sub(record.len());
            let entries = if omitted == 0 && bounds.entries > 0 {
                changes::entries_if_few(db, (flock, name.as_str()), bounds)?
            } else {
                None
            };
            let row = Row::new(name, row.get(0)?, row.get(1)?, status, row.get(3)?, record);
            found.push(Preview::new(row, omitted, entries));
        }
    }
    Ok(found)
}

pub(super) fn due(db: &Connection, flock: &str, query: &DueQuery) -> Result<Vec<WakeUp>, Failure> {
    let sql = "
        SELECT wake_at, name FROM flock_birds INDEXED BY flock_birds_due
        WHERE flock = ?1 AND species = ?2 AND (wake_at, name) > (?3, ?4) AND wake_at <= ?5
          AND slot >= ?6 AND slot < ?7
        ORDER BY wake_at, name LIMIT ?8";
    let DueQuery { species, slots, until, limit, .. } = query;
    let (at, name) = page_start(query);
    let values = params![flock, species, at, name, until, slots.start, slots.end, integer(*limit)];
    select(db, sql, values, |row| {
        Ok(WakeUp { at: row.get(0)?, name: parse_name(&row.get::<_, String>(1)?)? })
    })
}

pub(super) fn list(
    db: &Connection,
    flock: &str,
    species: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<ListedBird>, Failure> {
    let sql = "
        SELECT name, status FROM flock_birds INDEXED BY flock_birds_listed
        WHERE flock = ?1 AND species = ?2 AND name > ?3 AND status <> 'deleted'
        ORDER BY name LIMIT ?4";
    select(db, sql, (flock, species, after, integer(limit)), |row| {
        let (name, status): (String, String) = (row.get(0)?, row.get(1)?);
        Ok(ListedBird { name: parse_name(&name)?, status: parse_status(&status)? })
    })
}

pub(super) fn species(db: &Connection, flock: &str) -> Result<Vec<String>, Failure> {
    let sql = select_species("?1", |index| format!("INDEXED BY {index}"));
    select(db, &sql, [flock], |row| Ok(row.get(0)?))
}

pub(super) fn announce(db: &Connection, flock: &str, nest: &NestRow) -> Result<(), Failure> {
    // Not with the other tables: running nests of wire version 1 would take this trigger for the application's, and
    // commit more slowly. A nest announces itself only once it has found none of these.
    db.execute_batch(include_str!("schema-versions.sql"))?;
    let sql = "REPLACE INTO flock_nests (flock, id, name, address, announced_at)
               VALUES (?1, ?2, ?3, ?4, ?5)";
    db.execute(sql, (flock, nest.id.cast_signed(), &nest.name, &nest.address, now()))?;
    Ok(())
}

pub(super) fn withdraw(db: &Connection, flock: &str, id: u64) -> Result<(), Failure> {
    db.execute("DELETE FROM flock_nests WHERE flock = ?1 AND id = ?2", (flock, id.cast_signed()))?;
    Ok(())
}

pub(super) fn nests(db: &Connection, flock: &str) -> Result<Vec<ListedNest>, Failure> {
    let sql = "SELECT id, name, address, announced_at FROM flock_nests WHERE flock = ?1";
    select(db, sql, [flock], |row| {
        let id = row.get::<_, i64>(0)?.cast_unsigned();
        let age = age(now().saturating_sub(row.get(3)?));
        Ok(ListedNest { row: NestRow { id, name: row.get(1)?, address: row.get(2)? }, age })
    })
}

/// Returns whether rows may be left.
pub(super) fn expire(db: &Connection, flock: &str, older_than: Duration) -> Result<bool, Failure> {
    let before = now().saturating_sub(integer(older_than.as_micros()));
    db.execute("DELETE FROM flock_nests WHERE flock = ?1 AND announced_at < ?2", (flock, before))?;
    let sql = "
        DELETE FROM flock_birds WHERE rowid IN (
            SELECT rowid FROM flock_birds INDEXED BY flock_birds_deleted
            WHERE flock = ?1 AND deleted_at < ?2 LIMIT ?3)";
    let markers = db.execute(sql, (flock, before, EXPIRED_AT_ONCE))?;
    Ok(markers.max(changes::expire(db, flock, now())?) == usize::from(EXPIRED_AT_ONCE))
}
