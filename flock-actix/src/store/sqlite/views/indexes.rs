//! Builds the indexes that views ask for. All commits wait for that, so the table must be small.

use rusqlite::Connection;

use crate::store::StoreError;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::views::catalog::DIALECT;
use crate::store::sqlite::views::statistics;
use crate::store::views::Index;
use crate::store::views::sql::IndexSql;

/// A build reads the rows of all views. This many take up to a second.
const MAX_ROWS: i64 = 100_000;
const MAX_MIB: i64 = 32;

/// Whether `json_extract` has the flag `SQLITE_INNOCUOUS`.
const IS_TRUSTED: &str = "
    SELECT 1 FROM pragma_function_list WHERE name = 'json_extract' AND flags & 0x200000";

fn definition(index: &Index) -> String {
    let IndexSql { name, values, condition } = DIALECT.index(index);
    format!("CREATE INDEX IF NOT EXISTS {name} ON flock_view_rows (view_id, {values}) {condition}")
}

pub(super) fn exists(db: &Connection, index: &Index) -> Result<bool, Failure> {
    let sql = "SELECT 1 FROM sqlite_schema WHERE type = 'index' AND name = ?1";
    Ok(db.prepare(sql)?.exists([DIALECT.index(index).name])?)
}

/// Fails if a nest must not build the index. It only reads, so no commit waits for it.
pub(super) fn check(db: &Connection, index: &Index) -> Result<(), Failure> {
    // With `trusted_schema = OFF`, a version without that flag reports a file with the index as malformed.
    if !db.prepare(IS_TRUSTED)?.exists([])? {
        return Err(StoreError::misconfigured(format!(
            "SQLite {} can't have JSON in an index. Use a later one, or the feature `sqlite`",
            rusqlite::version()
        ))
        .into());
    }
    let sql = "
        SELECT count(*) > ?1 OR total(bytes) > ?2 << 20 FROM (
            SELECT length(place) + length(value) + length(CAST(columns AS BLOB)) AS bytes
            FROM flock_view_rows LIMIT ?1 + 1)";
    if db.query_row(sql, (MAX_ROWS, MAX_MIB), |row| row.get(0))? {
        return Err(StoreError::misconfigured(format!(
            "the views have more than {MAX_ROWS} rows or {MAX_MIB} MiB, and all commits would wait \
             for the build. When they can, run: {}",
            definition(index)
        ))
        .into());
    }
    Ok(())
}

pub(super) fn build(db: &Connection, index: &Index) -> Result<(), Failure> {
    db.execute_batch(&definition(index))?;
    // Other connections read statistics only after a change of the schema.
    statistics::add(db)
}
