//! Reads a file in a read-only folder, such as a mounted backup.
//!
//! SQLite's locks need a file beside the database. If that neither exists nor can be created, no nest
//! has the database open, so it is read without locks. A nest that starts meanwhile fails the export.

use std::time::SystemTime;

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rusqlite::{Connection, ErrorCode, OpenFlags};

use crate::store::StoreError;
use crate::store::sqlite::database::Database;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::location::Location;

/// The file as it was before the first read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnlockedFile {
    modified: SystemTime,
    log_bytes: u64,
}

impl UnlockedFile {
    pub(super) fn if_needed(location: &Location) -> Option<Self> {
        let before = Self::now(location)?;
        let db =
            Connection::open_with_flags(location.path(), OpenFlags::SQLITE_OPEN_READ_WRITE).ok()?;
        let code = db.prepare("SELECT 1 FROM sqlite_schema").err()?.sqlite_error_code()?;
        matches!(code, ErrorCode::ReadOnly | ErrorCode::CannotOpen).then_some(before)
    }

    /// Also begins the transaction.
    pub(super) fn open(&self, location: &Location) -> Result<Database, StoreError> {
        // `immutable` would ignore the commits in a log. The exclusive mode indexes them in memory.
        let mode = if self.log_bytes == 0 { "immutable=1" } else { "vfs=unix-none" };
        let path = percent_encode(location.path().as_os_str().as_encoded_bytes(), NON_ALPHANUMERIC);
        let connect = || {
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
            let db = Connection::open_with_flags(format!("file:{path}?{mode}"), flags)?;
            db.query_row("PRAGMA locking_mode = EXCLUSIVE", [], |_| Ok(()))?;
            Database::for_export_on(db)
        };
        let database = connect().map_err(Failure::before_commit)?;
        database.begin().map(|()| database)
    }

    pub(super) fn check(&self, location: &Location) -> Result<(), StoreError> {
        if Self::now(location).as_ref() == Some(self) {
            return Ok(());
        }
        let text = "it has changed during the export, and this user can't lock it. Export it again";
        Err(StoreError::misconfigured(text).of(location))
    }

    fn now(location: &Location) -> Option<Self> {
        let modified = location.path().metadata().ok()?.modified().ok()?;
        Some(Self { modified, log_bytes: location.log_bytes() })
    }
}
