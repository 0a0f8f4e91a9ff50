//! The inbox in SQLite.
//!
//! - `calls`: the table for clients that need ids.

mod calls;

use rusqlite::{Connection, OptionalExtension as _, params};

use crate::store::StoreFuture;
use crate::store::inbox::sql::{self, FAILS, FORMAT, Names, Statement};
use crate::store::inbox::{Backlog, InboxRow, InboxStore, Order, Pick, RowId, Setback, encoding};
use crate::store::sql::integer;
use crate::store::sqlite::basics::select;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::schema::has_table;
use crate::store::sqlite::{SqliteStore, run, triggers};

/// The columns of a row, apart from `inserted_at`, which follows them.
pub(super) const COLUMNS: &str =
    "id, key, bird, method, args, error, failures, failed_at, retry_at";

/// Skips from one bird to the next, however many rows each has.
const BIRDS_AFTER: &str = "
    SELECT CAST(?2 AS TEXT) UNION ALL SELECT (
        SELECT min(bird) FROM flock_inbox INDEXED BY flock_inboxed_ready
        WHERE flock = ?1 AND error IS NULL AND bird > name
    ) FROM picked WHERE name IS NOT NULL LIMIT ?3 OFFSET 1";

const NEWEST_BIRDS: &str = "
    SELECT bird FROM (SELECT flock, bird FROM flock_inbox ORDER BY id DESC LIMIT ?3) WHERE flock = ?1";

const DUE_BIRDS: &str = "
    SELECT bird FROM flock_inbox AS due INDEXED BY flock_inboxed_set_back
    WHERE flock = ?1 AND error IS NOT NULL AND retry_at <= ?2
      AND id = (SELECT min(id) FROM flock_inbox INDEXED BY flock_inboxed_birds WHERE flock = ?1 AND bird = due.bird)
    ORDER BY retry_at LIMIT ?3";

impl InboxStore for SqliteStore {
    fn open<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, ()> {
        run(&self.writer, flock, create)
    }

    fn heads<'a>(
        &'a self,
        flock: &'a str,
        pick: &'a Pick,
        limit: usize,
    ) -> StoreFuture<'a, Vec<InboxRow>> {
        let (birds, value): (_, rusqlite::types::Value) = match pick {
            Pick::After(name) => (BIRDS_AFTER, encoding::bytes_of_bird(name).into()),
            Pick::Newest => (NEWEST_BIRDS, 0.into()),
            Pick::Due(now) => (DUE_BIRDS, (*now).into()),
        };
        let sql = format!(
            "WITH RECURSIVE picked (name) AS ({birds})
             SELECT {COLUMNS}, inserted_at FROM picked CROSS JOIN flock_inbox ON id = (
                 SELECT min(id) FROM flock_inbox INDEXED BY flock_inboxed_birds WHERE flock = ?1 AND bird = name)
             ORDER BY bird"
        );
        let heads = move |db: &Connection, flock: &str| {
            select(db, &sql, (flock, value, integer(limit)), row)
        };
        run(&self.reader, flock, if_created(heads))
    }

    fn set_back<'a>(&'a self, flock: &'a str, rows: &'a [(RowId, Setback)]) -> StoreFuture<'a, ()> {
        let rows = rows.to_vec();
        let set_back = move |db: &Connection, _: &str| {
            let mut update = db.prepare_cached(
                "UPDATE flock_inbox SET error = ?3, failures = ?4, failed_at = ?5, retry_at = ?6
                 WHERE id = ?1 AND key = ?2",
            )?;
            for (id, Setback { error, failures, failed_at, retry_at }) in rows {
                update.execute((id.number, id.key, error, failures, failed_at, retry_at))?;
            }
            Ok(())
        };
        run(&self.writer, flock, if_created(set_back))
    }

    fn failing<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<InboxRow>> {
        let sql = format!(
            "SELECT {COLUMNS}, inserted_at FROM flock_inbox INDEXED BY flock_inboxed_set_back
             WHERE flock = ?1 AND {FAILS} LIMIT ?2"
        );
        let failing =
            move |db: &Connection, flock: &str| select(db, &sql, (flock, integer(limit)), row);
        run(&self.reader, flock, if_created(failing))
    }

    fn count<'a>(&'a self, flock: &'a str, limit: usize) -> StoreFuture<'a, Vec<Backlog>> {
        let count = move |db: &Connection, flock: &str| {
            let sql = sql::count(str::to_owned, str::to_owned).replace('$', "?");
            select(db, &sql, (flock, integer(limit)), |row| {
                let count = |column| row.get(column).map(i64::cast_unsigned);
                Ok(Backlog {
                    method: encoding::method(bytes(row, 0)?),
                    rows: count(1)?,
                    failing: count(2)?,
                    oldest: row.get(3)?,
                })
            })
        };
        self.on_query_worker(flock, if_created(count))
    }

    fn apply<'a>(
        &'a self,
        flock: &'a str,
        order: &'a Order,
        limit: usize,
    ) -> StoreFuture<'a, usize> {
        let Statement { sql, bird, work, until } = Statement::of(order);
        let apply = move |db: &Connection, flock: &str| {
            // The triggers remove the rows' copies from the table `flock_calls_…`.
            triggers::turn_on(db)?;
            Ok(db.execute(&sql.replace('$', "?"), (flock, bird, work, until, integer(limit)))?)
        };
        run(&self.writer, flock, if_created(apply))
    }
}

fn if_created<T: Default>(
    query: impl FnOnce(&Connection, &str) -> Result<T, Failure>,
) -> impl FnOnce(&Connection, &str) -> Result<T, Failure> {
    |db, flock| if has_table(db, "flock_inbox")? { query(db, flock) } else { Ok(T::default()) }
}

pub(super) fn create(db: &Connection, flock: &str) -> Result<(), Failure> {
    let names = Names::of(flock)?;
    let view = &names.inbox;
    if !has_table(db, "flock_inboxes")? {
        db.execute_batch(include_str!("schema-inbox.sql"))?;
    }
    let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, String>(0)?, row.get(1)?));
    if let Some((owner, format)) = db.query_row(sql::OWNER, [view], read).optional()? {
        sql::check_owner(flock, &owner, format)?;
    }
    // After `flock_inboxes` was emptied, only the view's definition says which flock the view belongs to.
    let is_foreign =
        "SELECT 1 FROM sqlite_schema WHERE name = ?1 AND instr(sql, 'flock = ' || quote(?2)) = 0
                      AND name NOT IN (SELECT name FROM flock_inboxes)";
    if db.prepare(is_foreign)?.exists((view, flock))? {
        return Err(sql::not_listed(view).into());
    }
    db.execute(
        "INSERT OR IGNORE INTO flock_inboxes VALUES (?1, ?2, ?3)",
        params![view, flock, FORMAT],
    )?;
    let flock: String = db.query_row("SELECT quote(?1)", [flock], |row| row.get(0))?;
    db.execute_batch(&format!(
        "CREATE VIEW IF NOT EXISTS {view} AS SELECT bird, method, args FROM flock_inbox WHERE flock = {flock};
         CREATE TRIGGER IF NOT EXISTS {view}_insert INSTEAD OF INSERT ON {view} BEGIN
             INSERT INTO flock_inbox (flock, bird, method, args)
             VALUES ({flock}, NEW.bird, NEW.method, coalesce(CAST(NEW.args AS TEXT), '{{}}'));
         END"
    ))?;
    calls::create(db, &names, &flock)
}

pub(super) fn has_all(db: &Connection, ids: &[RowId]) -> Result<bool, Failure> {
    for id in ids {
        let mut find = db.prepare_cached("SELECT 1 FROM flock_inbox WHERE id = ?1 AND key = ?2")?;
        if !find.exists((id.number, id.key))? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn take(db: &Connection, flock: &str, id: &RowId) -> Result<(), Failure> {
    let sql = "DELETE FROM flock_inbox WHERE id = ?1 AND key = ?2";
    if db.prepare_cached(sql)?.execute((id.number, id.key))? > 0 {
        calls::remove(db, flock, id)?;
    }
    Ok(())
}

/// Reads [`COLUMNS`], and `inserted_at` after them.
pub(super) fn row(row: &rusqlite::Row<'_>) -> Result<InboxRow, Failure> {
    let setback = |error| -> rusqlite::Result<_> {
        let failed_at = row.get::<_, Option<_>>(7)?.unwrap_or(0);
        Ok(Setback { error, failures: row.get(6)?, failed_at, retry_at: row.get(8)? })
    };
    Ok(InboxRow {
        id: sql::row_id(row.get(0)?, &row.get::<_, Vec<u8>>(1)?)?,
        bird: encoding::bird(bytes(row, 2)?),
        method: encoding::method(bytes(row, 3)?),
        args: encoding::args(bytes(row, 4)?),
        setback: row.get::<_, Option<String>>(5)?.map(setback).transpose()?,
        inserted_at: row.get(9)?,
    })
}

fn bytes<'a>(row: &'a rusqlite::Row<'_>, column: usize) -> rusqlite::Result<&'a [u8]> {
    Ok(row.get_ref(column)?.as_bytes().unwrap_or_default())
}
