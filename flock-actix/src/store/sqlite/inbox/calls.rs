//! A flock's table `flock_calls_…`, which has a copy of each of its rows of the inbox. The SQL is in `calls.sql`.

use rusqlite::Connection;

use crate::store::inbox::RowId;
use crate::store::inbox::sql::Names;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::schema::has_table;
use crate::store::sqlite::triggers;

/// The endings of the names of the table's triggers.
const TRIGGERS: [&str; 7] =
    ["check", "insert", "update", "delete", "added", "corrected", "removed"];

/// Creates and fills the table, unless it has all its triggers. `flock` is a literal of SQL.
pub(super) fn create(db: &Connection, names: &Names, flock: &str) -> Result<(), Failure> {
    let triggers = TRIGGERS.map(|ending| format!("{}_{ending}", names.calls));
    let count = format!(
        "SELECT count(*) FROM sqlite_schema WHERE type = 'trigger' AND name IN ('{}')",
        triggers.join("', '")
    );
    if db.query_row(&count, [], |row| row.get::<_, u8>(0))? == 7 {
        return Ok(());
    }
    for trigger in triggers {
        db.execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    Ok(db.execute_batch(&names.fill_in(include_str!("calls.sql"), flock))?)
}

/// Removes the copy of a row that a commit has taken, unless the trigger has done so.
pub(super) fn remove(db: &Connection, flock: &str, id: &RowId) -> Result<(), Failure> {
    let Names { calls, .. } = Names::of(flock)?;
    if !triggers::are_on(db)? && has_table(db, &calls)? {
        db.prepare_cached(&format!("DELETE FROM {calls} WHERE inbox_id = ?1"))?
            .execute([id.number])?;
    }
    Ok(())
}
