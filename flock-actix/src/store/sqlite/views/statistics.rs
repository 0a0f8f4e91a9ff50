//! Gives the planner [fixed statistics](https://sqlite.org/lang_analyze.html#fixed_results_of_analyze) for the
//! rows of views, unless `ANALYZE` has measured them.
//!
//! Without any, SQLite expects ten rows in each view, and so reads a whole view in the outer loop of a join.

use rusqlite::Connection;

use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::schema::has_table;

/// A view gets the estimates of a plain table: a million rows, and ten for each value. All views together
/// seem far larger, because a scan of them could skip the check for missing birds.
const ESTIMATES: &str = "100000000 1000000 10 1 1 1 noskipscan";

/// The indexes that need the estimates `?1`.
const LACKING: &str = "
    SELECT 'flock_view_rows', name, ?1 FROM pragma_index_list('flock_view_rows') WHERE NOT EXISTS (
        SELECT 1 FROM sqlite_stat1 WHERE tbl = 'flock_view_rows' AND (idx = name OR stat <> ?1))";

pub(super) fn exist(db: &Connection) -> Result<bool, Failure> {
    Ok(has_table(db, "sqlite_stat1")? && !db.prepare(LACKING)?.exists([ESTIMATES])?)
}

pub(super) fn add(db: &Connection) -> Result<(), Failure> {
    // Creates `sqlite_stat1`, and measures nothing.
    db.execute_batch("ANALYZE sqlite_schema")?;
    db.execute(&format!("INSERT INTO sqlite_stat1 {LACKING}"), [ESTIMATES])?;
    Ok(())
}
