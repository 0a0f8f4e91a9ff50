//! Finds and creates Flock's tables, in a file that may have those of other programs, too.
//!
//! The format is in a table. The file's header won't do: tools for migrations set its
//! `user_version`, and `.dump` leaves it out.

use rusqlite::Connection;

use crate::store::StoreError;
use crate::store::sql::{FORMAT, check_format, only_tables, partly_emptied};
use crate::store::sqlite::failure::Failure;
use crate::store::views;

/// Marks a file as Flock's, in the header's field for this purpose.
const APPLICATION_ID: i32 = i32::from_be_bytes(*b"Flck");

/// One statement, because another nest may seed the tables and write a bird at any time. Rows of nests and of
/// the inbox don't count: a test may insert its calls before it starts a nest.
const IS_PARTLY_EMPTIED: &str = "
    SELECT NOT EXISTS (SELECT 1 FROM flock_format) AND (EXISTS (SELECT 1 FROM flock_birds)
        OR EXISTS (SELECT 1 FROM flock_entries) OR EXISTS (SELECT 1 FROM flock_receipts))";

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileContent {
    Nothing,
    OtherTables,
    /// Flock's tables without rows, as after a test suite's clean-up or from a schema-only dump.
    Emptied,
    Store,
}

impl FileContent {
    pub(super) const fn has_flocks_tables(self) -> bool {
        matches!(self, Self::Emptied | Self::Store)
    }
}

/// Fails if the file can't be the store. Writes nothing.
pub(super) fn inspect(db: &Connection) -> Result<FileContent, Failure> {
    let exists = |rows: &str| {
        db.query_row(&format!("SELECT EXISTS (SELECT 1 FROM {rows})"), [], |row| {
            row.get::<_, bool>(0)
        })
    };
    let refuse = |text: &str| Err(StoreError::misconfigured(text).into());
    if exists("sqlite_schema WHERE name = 'flock_format'")? {
        if has_table(db, "flock_view_format")? && !has_table(db, "flock_view_missing")? {
            return Err(only_tables("views and triggers").into());
        }
        match db.query_row("SELECT max(version) FROM flock_format", [], |row| row.get(0))? {
            Some(format) => Ok(check_format(format).map(|()| FileContent::Store)?),
            None if db.query_row(IS_PARTLY_EMPTIED, [], |row| row.get(0))? => {
                Err(partly_emptied().into())
            }
            None => Ok(FileContent::Emptied),
        }
    } else if exists("sqlite_schema WHERE name = 'flock_birds_due'")?
        || exists(&format!("pragma_application_id WHERE application_id = {APPLICATION_ID}"))?
    {
        // Version 0.1.2 made no table for the format.
        Ok(FileContent::Store)
    } else if exists(
        "sqlite_schema WHERE lower(name) IN
            ('flock_birds', 'flock_nests', 'flock_entries', 'flock_receipts')",
    )? {
        refuse("another application's table has the name of one of Flock's. Use another file")
    } else if exists("pragma_encoding WHERE encoding <> 'UTF-8'")? {
        refuse("its encoding is UTF-16, which sorts names differently. Use another file")
    } else if exists("sqlite_schema")?
        || exists(
            "pragma_application_id, pragma_user_version WHERE application_id OR user_version",
        )?
    {
        Ok(FileContent::OtherTables)
    } else {
        Ok(FileContent::Nothing)
    }
}

pub(super) fn has_table(db: &Connection, name: &str) -> Result<bool, Failure> {
    Ok(db.prepare_cached("SELECT 1 FROM sqlite_schema WHERE name = ?1")?.exists([name])?)
}

/// Creates the tables that are missing, and returns what the file held before.
pub(super) fn create(db: &Connection) -> Result<FileContent, Failure> {
    // Other programs don't take the nests' lock, so only what this transaction sees counts.
    db.execute_batch("BEGIN IMMEDIATE")?;
    let content = inspect(db)?;
    if content == FileContent::Nothing {
        // Tools such as `file` recognise the store by this header.
        db.pragma_update(None, "application_id", APPLICATION_ID)?;
        db.pragma_update(None, "user_version", FORMAT)?;
    }
    if !content.has_flocks_tables() {
        db.execute_batch(include_str!("schema.sql"))?;
    }
    if content == FileContent::Emptied && has_table(db, "flock_view_format")? {
        let sql = "INSERT INTO flock_view_format SELECT ?1, 0
                   WHERE NOT EXISTS (SELECT 1 FROM flock_view_format) AND NOT EXISTS (SELECT 1 FROM flock_views)";
        db.execute(sql, [views::sql::FORMAT])?;
    }
    db.execute_batch(include_str!("schema-2.sql"))?;
    db.execute_batch(include_str!("schema-copies.sql"))?;
    db.execute_batch(include_str!("schema-trash.sql"))?;
    // SQLite opens a read-only file without complaint. `DELETE` finds that out, and missing tables.
    db.execute_batch(&format!(
        "CREATE TABLE IF NOT EXISTS flock_format (version INTEGER PRIMARY KEY) STRICT;
         INSERT OR IGNORE INTO flock_format VALUES ({FORMAT});
         DELETE FROM flock_birds WHERE 0;
         DELETE FROM flock_nests WHERE 0;
         COMMIT"
    ))?;
    Ok(content)
}
