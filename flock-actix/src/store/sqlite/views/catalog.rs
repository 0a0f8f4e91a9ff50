//! Creates the tables for views and the database views, and keeps the list of views.

use rusqlite::{Connection, OptionalExtension as _};

use crate::store::StoreError;
use crate::store::sql::{age, integer, parse_name};
use crate::store::sqlite::basics::{now, select};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::schema::has_table;
use crate::store::views::sql::{DatabaseView, Dialect, FORMAT, REMOVED_AT_ONCE, unknown_format};
use crate::store::views::{ColumnType, Declaration, LEASE, ListedView, Progress, ViewId};

/// The trigger that leaves gaps for a writer that knows nothing of views. For other writers, the module `commit` does
/// this work.
const TRIGGER: &str = "
    ON flock_birds WHEN NOT (SELECT is_keeping FROM flock_view_format) BEGIN
        DELETE FROM flock_view_rows WHERE NEW.status = 'deleted' AND name = NEW.name
            AND view_id IN (SELECT id FROM flock_views WHERE flock = NEW.flock);
        DELETE FROM flock_view_gaps WHERE name = NEW.name AND view_id IN (SELECT id FROM flock_views WHERE flock = NEW.flock);
        INSERT INTO flock_view_gaps (view_id, name) SELECT id, NEW.name FROM flock_views
            WHERE flock = NEW.flock AND species = NEW.species AND is_active AND NEW.status <> 'deleted';
    END";

pub(super) const DIALECT: Dialect = Dialect {
    column: |kind, json, key| {
        let value = format!("json_extract({json}, '$.\"{key}\"')");
        match kind {
            ColumnType::Bool | ColumnType::Integer => format!("CAST({value} AS INTEGER)"),
            ColumnType::Text | ColumnType::Uuid => format!("CAST({value} AS TEXT)"),
            ColumnType::Float => format!(
                "CAST(CASE {value} WHEN 'NaN' THEN NULL WHEN 'Infinity' THEN 9e999 WHEN '-Infinity' THEN -9e999 \
                 ELSE {value} END AS REAL)"
            ),
            // `NUMERIC` would make 25.00 an integer, whose division drops the rest.
            ColumnType::Decimal => format!("CAST({value} AS REAL)"),
            // Without the integer division, the end of a day could be rounded into the next.
            ColumnType::Time => {
                format!("strftime('%Y-%m-%d %H:%M:%f', {value} / 1000 / 1e3, 'unixepoch')")
            }
            ColumnType::Date => format!("date({value} * 86400, 'unixepoch')"),
            ColumnType::Numeric | ColumnType::Widened | ColumnType::Json => value,
        }
    },
    // In SQLite, only a trigger can raise an error. But the error for a bad JSON path quotes the path, so the message
    // is passed as one. The check is a factor of the view's id, because as a condition of its own it would run only
    // if a row matches.
    check: |complaint| format!("* json_extract('1', coalesce({complaint}, '$'))"),
};

/// Fails if the tables have another format.
pub(in crate::store::sqlite) fn has_tables(db: &Connection) -> Result<bool, Failure> {
    match format(db)? {
        None => Ok(false),
        Some(FORMAT) => Ok(true),
        Some(_) => Err(unknown_format().into()),
    }
}

pub(in crate::store::sqlite) fn format(db: &Connection) -> Result<Option<i32>, Failure> {
    if !has_table(db, "flock_view_format")? {
        return Ok(None);
    }
    let mut select = db.prepare_cached("SELECT version FROM flock_view_format")?;
    let format = select.query_row([], |row| row.get(0)).optional()?;
    let emptied = "the table flock_view_format is empty. If Flock's tables were emptied while a nest ran, \
                   stop all nests, and empty all of them again";
    Ok(Some(format.ok_or_else(|| StoreError::misconfigured(emptied))?))
}

pub(in crate::store::sqlite) fn create_tables(db: &Connection) -> Result<(), Failure> {
    if !has_tables(db)? {
        db.execute_batch(include_str!("../schema-views.sql"))?;
        db.execute_batch(&format!(
            "CREATE TRIGGER flock_view_insert AFTER INSERT {TRIGGER};
             CREATE TRIGGER flock_view_update AFTER UPDATE {TRIGGER};"
        ))?;
    }
    Ok(())
}

pub(super) fn declare(
    db: &Connection,
    flock: &str,
    view: &Declaration,
    nest: i64,
) -> Result<(), Failure> {
    create_tables(db)?;
    if active_status(db, flock, view.id)?.is_none() {
        let sql = "
            INSERT INTO flock_views
            SELECT ?1, ?2, ?3, ?4, (SELECT coalesce(max(number), 0) + 1 FROM flock_views),
                CASE WHEN count(*) > 0 THEN '' END, count(*), ?5, 0, 0, 1
            FROM (SELECT 1 FROM flock_birds INDEXED BY flock_birds_listed
                WHERE flock = ?2 AND species = ?4 AND status <> 'deleted' LIMIT 10000)";
        db.execute(sql, (view.id.0, flock, view.name, view.species, nest))?;
    }
    let sql = "UPDATE flock_views SET filler = ?2, declared_at = ?3
               WHERE id = ?1 AND (filler = ?2 OR abs(?3 - declared_at) > ?4)";
    db.execute(sql, (view.id.0, nest, now(), integer(LEASE.as_micros())))?;
    Ok(())
}

/// Whether the view is active, if the store has it.
pub(super) fn active_status(
    db: &Connection,
    flock: &str,
    view: ViewId,
) -> Result<Option<bool>, Failure> {
    let sql = "SELECT is_active FROM flock_views WHERE flock = ?1 AND id = ?2";
    Ok(db.prepare_cached(sql)?.query_row((flock, view.0), |row| row.get(0)).optional()?)
}

pub(super) fn list(db: &Connection, flock: &str) -> Result<Vec<ListedView>, Failure> {
    if !has_tables(db)? {
        return Ok(Vec::new());
    }
    let sql =
        "SELECT id, name, species, scanned_to, filler, abs(?2 - declared_at), is_shown, is_active
               FROM flock_views WHERE flock = ?1 ORDER BY number";
    select(db, sql, (flock, now()), |row| {
        Ok(ListedView {
            id: ViewId(row.get(0)?),
            name: row.get(1)?,
            species: row.get(2)?,
            scanned_to: row.get(3)?,
            filler: row.get(4)?,
            age: age(row.get(5)?),
            is_shown: row.get(6)?,
            is_active: row.get(7)?,
        })
    })
}

/// Reads a column of `flock_view_missing`.
pub(super) fn missing(
    db: &Connection,
    column: &str,
    flock: &str,
    view: ViewId,
) -> Result<Option<u64>, Failure> {
    let sql = &format!("SELECT {column} FROM flock_view_missing WHERE flock = ?1 AND id = ?2");
    Ok(select(db, sql, (flock, view.0), |row| Ok(row.get::<_, i64>(0)?.cast_unsigned()))?.pop())
}

pub(super) fn progress(
    db: &Connection,
    flock: &str,
    view: ViewId,
) -> Result<Option<Progress>, Failure> {
    let Some(missing) = missing(db, "missing", flock, view)? else { return Ok(None) };
    // `error` comes from the row with the least name.
    let sql = "SELECT count(*), min(name), error FROM flock_view_gaps WHERE view_id = ?1 AND error IS NOT NULL";
    let read = |row: &rusqlite::Row<'_>| {
        let bird = row.get::<_, Option<String>>(1)?.as_deref().map(parse_name).transpose()?;
        let failing = row.get::<_, i64>(0)?.cast_unsigned();
        Ok(Progress { missing, failing, first_failure: bird.zip(row.get(2)?) })
    };
    Ok(select(db, sql, [view.0], read)?.pop())
}

pub(super) fn show(db: &Connection, flock: &str, view: &Declaration) -> Result<(), Failure> {
    for DatabaseView { name, mark, query, source } in DIALECT.views(flock, view)? {
        let create = |query| format!("CREATE VIEW \"{name}\" /* {mark}*/ AS {query}");
        let wanted = create(query);
        let sql = "SELECT sql FROM sqlite_schema WHERE lower(name) = ?1";
        match db.query_row(sql, [&name], |row| row.get::<_, String>(0)).optional()? {
            Some(found) if found == wanted => {}
            Some(found) if !found.contains(&mark) => {
                let text =
                    format!("{name} is the name of another table or view. Rename one of the two");
                return Err(StoreError::misconfigured(text).into());
            }
            Some(found) if view.versions().any(|id| reads(&found, id)) => {
                let sql = "SELECT name FROM pragma_table_info(?1) WHERE cid > 0 ORDER BY cid";
                let present = select(db, sql, [&name], |row| Ok(row.get::<_, String>(0)?))?;
                let is_wider = present.len() > view.columns.len()
                    && view.versions().all(|id| reads(&found, id))
                    && view
                        .columns
                        .iter()
                        .all(|column| found.contains(&DIALECT.select_item(column)));
                let wanted = create(format!("SELECT {} {source}", widened(&present, view)));
                if !is_wider && found != wanted {
                    replace(db, &name, &wanted)?;
                }
            }
            _ => replace(db, &name, &wanted)?,
        }
    }
    let sql =
        "UPDATE flock_views SET is_shown = id = ?2 AND is_active WHERE flock = ?1 AND name = ?3";
    db.execute(sql, (flock, view.id.0, view.name))?;
    Ok(())
}

fn reads(definition: &str, ViewId(id): ViewId) -> bool {
    definition.contains(&format!("id = {id}"))
}

/// The select list that keeps all present columns in their places, because another build may name them.
fn widened(present: &[String], view: &Declaration) -> String {
    let mut items = vec!["r.name AS bird".to_owned()];
    for name in present {
        items.push(match view.columns.iter().find(|column| column.name == name) {
            Some(column) => DIALECT.select_item(column),
            None => format!("NULL AS \"{}\"", name.replace('"', "\"\"")),
        });
    }
    let new = view.columns.iter().filter(|column| !present.iter().any(|name| name == column.name));
    items.extend(new.map(|column| DIALECT.select_item(column)));
    items.join(", ")
}

/// Replaces a database view. Dropping it also drops the application's triggers on it, so they are created again.
fn replace(db: &Connection, name: &str, definition: &str) -> Result<(), Failure> {
    let sql = "SELECT sql FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = ?1";
    let triggers = select(db, sql, [name], |row| Ok(row.get::<_, String>(0)?))?;
    db.execute_batch(&format!("DROP VIEW IF EXISTS \"{name}\"; {definition}"))?;
    triggers.iter().try_for_each(|trigger| Ok(db.execute_batch(trigger)?))
}

pub(super) fn remove(
    db: &Connection,
    flock: &str,
    view: ViewId,
    only_if_begun: bool,
) -> Result<bool, Failure> {
    if !has_tables(db)?
        || active_status(db, flock, view)?.is_none_or(|is_active| is_active && only_if_begun)
    {
        return Ok(true);
    }
    let rows = "DELETE FROM flock_view_rows WHERE rowid IN (
        SELECT rowid FROM flock_view_rows WHERE view_id = ?1 ORDER BY name LIMIT ?2)";
    let gaps = "DELETE FROM flock_view_gaps WHERE view_id = ?1 AND name IN (
        SELECT name FROM flock_view_gaps WHERE view_id = ?1 LIMIT ?2)";
    let values = (view.0, REMOVED_AT_ONCE);
    let is_done =
        integer(db.execute(rows, values)?.max(db.execute(gaps, values)?)) < REMOVED_AT_ONCE;
    let sql = if is_done {
        "DELETE FROM flock_views WHERE id = ?1"
    } else {
        "UPDATE flock_views SET is_active = 0, is_shown = 0 WHERE id = ?1"
    };
    db.execute(sql, [view.0])?;
    Ok(is_done)
}
