//! Turns the triggers off for a nest's own writes, where that is safe.
//!
//! A trigger slows each write even if it does nothing. Flock's triggers serve other
//! programs, and a nest does their work itself. But SQLite can only turn all triggers off, and the
//! application's must run.

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::views::catalog;
use crate::store::views::sql::FORMAT;

const OF_THE_APPLICATION: &str = "
    SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND tbl_name LIKE 'flock%'
    AND name NOT IN ('flock_view_insert', 'flock_view_update', 'flock_view_delete', 'flock_remove_copies',
        'flock_refuse_version_1')
    AND name NOT GLOB 'flock_inbox_*_insert' AND name NOT GLOB 'flock_inbox_*_delete'
    AND NOT (name GLOB 'flock_calls_*' AND (tbl_name = 'flock_inbox' OR tbl_name GLOB 'flock_calls_*'))";

/// Call this at the beginning of each transaction that writes, because a trigger can be added at any time.
pub(super) fn switch(db: &Connection) -> Result<(), Failure> {
    // Without views, no trigger slows the usual write. If the views have a newer format, their triggers must run.
    let are_needed =
        catalog::format(db)? != Some(FORMAT) || db.prepare_cached(OF_THE_APPLICATION)?.exists([])?;
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, are_needed)?;
    Ok(())
}

/// Lasts until the next [`switch`].
pub(super) fn turn_on(db: &Connection) -> Result<(), Failure> {
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, true)?;
    Ok(())
}

pub(super) fn are_on(db: &Connection) -> Result<bool, Failure> {
    Ok(db.db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER)?)
}
