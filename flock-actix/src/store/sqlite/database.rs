//! Opens a connection, creates the tables, and runs transactions.

use std::time::Duration;

use rusqlite::{Connection, OpenFlags};

use crate::store::StoreError;
use crate::store::sql::{FORMAT, check_format};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::location::{Identity, Location};

/// Marks a file as Flock's, in the header's field for this purpose.
const APPLICATION_ID: i32 = i32::from_be_bytes(*b"Flck");

/// The first version with `STRICT` tables.
const OLDEST_SQLITE: i32 = 3_037_000;

/// How long to wait for SQLite's own lock, which a program such as `sqlite3` may hold.
const BUSY_LIMIT: Duration = Duration::from_secs(2);

/// The cache has room for the largest batch. The log shrinks again after a long read has made it
/// grow. Without `secure_delete`, erased values would stay in the free parts of the file.
const WRITER_SETTINGS: &str = "
    PRAGMA cache_size = -8192;
    PRAGMA secure_delete = ON;
    PRAGMA journal_size_limit = 67108864;";

/// `fullfsync` matters on macOS, whose `fsync` leaves the data in the drive's cache.
const SETTINGS: &str = "
    PRAGMA synchronous = FULL;
    PRAGMA fullfsync = ON;
    PRAGMA trusted_schema = OFF;";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Reader,
    Writer,
}

/// A connection to a file that has Flock's tables.
#[derive(Debug)]
pub(super) struct Database {
    connection: Connection,
    role: Role,
    identity: Identity,
}

impl Database {
    /// A writer must hold the file lock. Otherwise nests that switch a new file to WAL at the same
    /// time fail with "database is locked".
    pub(super) fn open(location: &Location, role: Role) -> Result<Self, StoreError> {
        if rusqlite::version_number() < OLDEST_SQLITE {
            return Err(StoreError::misconfigured(format!(
                "Flock needs SQLite 3.37 or later, but this is {}. Use the feature `sqlite`",
                rusqlite::version()
            )));
        }
        let connection = connect(location, role).map_err(Failure::before_commit)?;
        Ok(Self { connection, role, identity: location.identify()? })
    }

    pub(super) fn transact<T>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        self.identity.check()?;
        let (begin, failed_commit): (_, fn(Failure) -> StoreError) = match self.role {
            Role::Reader => ("BEGIN", Failure::before_commit),
            Role::Writer => ("BEGIN IMMEDIATE", Failure::in_commit),
        };
        let result = (self.execute(begin).and_then(|()| query(&self.connection)))
            .map_err(Failure::before_commit)
            .and_then(|value| self.execute("COMMIT").map(|()| value).map_err(failed_commit));
        // SQLite rolls back by itself after some errors only. If this fails, so does the next
        // `BEGIN`, and this is tried again.
        if !self.connection.is_autocommit() {
            let _ = self.execute("ROLLBACK");
        }
        result
    }

    fn execute(&self, sql: &str) -> Result<(), Failure> {
        self.connection.prepare_cached(sql)?.execute([])?;
        Ok(())
    }
}

/// The steps of a transaction that outlasts one call. Closing the connection rolls it back.
#[cfg(feature = "ctl")]
impl Database {
    pub(super) fn begin(&self) -> Result<(), StoreError> {
        let begin = if self.role == Role::Reader { "BEGIN" } else { "BEGIN IMMEDIATE" };
        self.execute(begin).map_err(Failure::before_commit)
    }

    pub(super) const fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(super) fn commit(&self) -> Result<(), StoreError> {
        self.identity.check()?;
        self.execute("COMMIT").map_err(Failure::in_commit)
    }
}

fn connect(location: &Location, role: Role) -> Result<Connection, Failure> {
    let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    flags.set(OpenFlags::SQLITE_OPEN_CREATE, role == Role::Writer);
    let db = Connection::open_with_flags(location.path(), flags)?;
    db.busy_timeout(BUSY_LIMIT)?;
    // Before anything is written, so that another application's file stays as it is.
    let is_empty = inspect(&db)?;
    db.execute_batch(SETTINGS)?;
    if role == Role::Writer {
        prepare_for_writes(&db, is_empty)?;
    }
    Ok(db)
}

/// Returns whether the file is empty. Fails unless it is empty or has Flock's current format.
fn inspect(db: &Connection) -> Result<bool, Failure> {
    let sql = "SELECT application_id, user_version, EXISTS (SELECT 1 FROM sqlite_schema)
               FROM pragma_application_id, pragma_user_version";
    match db.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))? {
        (0, 0, false) => Ok(true),
        (APPLICATION_ID, format, _) => Ok(check_format(format).map(|()| false)?),
        _ => Err(StoreError::misconfigured(
            "it is another application's database. Give Flock a file of its own",
        )
        .into()),
    }
}

fn prepare_for_writes(db: &Connection, is_empty: bool) -> Result<(), Failure> {
    let mode: String = db.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    if mode != "wal" {
        let text = "SQLite can't use a write-ahead log here. Put the file on a local disk";
        return Err(StoreError::misconfigured(text).into());
    }
    db.execute_batch(WRITER_SETTINGS)?;
    if is_empty {
        db.execute_batch(&format!(
            "BEGIN IMMEDIATE;
             {}
             PRAGMA application_id = {APPLICATION_ID};
             PRAGMA user_version = {FORMAT};
             COMMIT;",
            include_str!("schema.sql")
        ))?;
    }
    db.execute_batch(concat!("BEGIN;", include_str!("schema-2.sql"), "COMMIT;"))?;
    // SQLite opens a read-only file without complaint. This finds that out, and missing tables.
    Ok(db.execute_batch("DELETE FROM flock_birds WHERE 0; DELETE FROM flock_nests WHERE 0")?)
}
