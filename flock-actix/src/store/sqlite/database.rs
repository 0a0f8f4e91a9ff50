//! Opens a connection, and runs transactions.

use std::cell::Cell;
use std::time::Duration;

use rusqlite::{Connection, OpenFlags};

use crate::store::StoreError;
use crate::store::sql::log_opening;
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::location::{FileIdentity, Location};
use crate::store::sqlite::schema::{self, FileContent};
use crate::store::sqlite::triggers;

/// The first version with `STRICT` tables.
const OLDEST_SQLITE: i32 = 3_037_000;

/// How long to wait for SQLite's own lock, which a program such as `sqlite3` may hold.
const BUSY_LIMIT: Duration = Duration::from_secs(2);

/// More than the statements that one connection uses.
const STATEMENTS: usize = 48;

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
pub(super) enum Flush {
    Now,
    /// `COMMIT` doesn't wait for the disk. A power failure may undo the whole transaction, until a later one is
    /// flushed.
    Later,
}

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
    identity: FileIdentity,
    /// Whether `COMMIT` waits for the disk now.
    flush: Cell<Flush>,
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
        // Only a writer turns the log on, and a check may read a backup that has none.
        let mode = connection.query_row("PRAGMA journal_mode", [], |row| row.get::<_, String>(0));
        let has_log = mode.map_err(|error| Failure::from(error).before_commit())? == "wal";
        let identity = if has_log { location.identify()? } else { FileIdentity::default() };
        Ok(Self { connection, role, identity, flush: Cell::new(Flush::Now) })
    }

    pub(super) fn transact<T>(
        &self,
        flush: Flush,
        query: impl FnOnce(&Connection) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        self.identity.check()?;
        let (begin, failed_commit): (_, fn(Failure) -> StoreError) = match self.role {
            Role::Reader => ("BEGIN", Failure::before_commit),
            Role::Writer => ("BEGIN IMMEDIATE", Failure::in_commit),
        };
        let begun = self.set_flush(flush).and_then(|()| self.execute(begin));
        let begun = begun.and_then(|()| match self.role {
            Role::Reader => Ok(()),
            Role::Writer => triggers::switch(&self.connection),
        });
        let result = (begun.and_then(|()| query(&self.connection)))
            .map_err(Failure::before_commit)
            .and_then(|value| self.execute("COMMIT").map(|()| value).map_err(failed_commit));
        // SQLite rolls back by itself after some errors only. If this fails, so does the next
        // `BEGIN`, and this is tried again.
        if !self.connection.is_autocommit() {
            let _ = self.execute("ROLLBACK");
        }
        result
    }

    /// Moves as much of the log into the file as it can without making anybody wait.
    pub(super) fn checkpoint(&self) -> Result<(), StoreError> {
        self.identity.check()?;
        let done = self.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()));
        done.map_err(|error| Failure::from(error).before_commit())
    }

    fn set_flush(&self, flush: Flush) -> Result<(), Failure> {
        if self.flush.get() != flush {
            let level = if flush == Flush::Now { "FULL" } else { "NORMAL" };
            self.connection.pragma_update(None, "synchronous", level)?;
            self.flush.set(flush);
        }
        Ok(())
    }

    fn execute(&self, sql: &str) -> Result<(), Failure> {
        self.connection.prepare_cached(sql)?.execute([])?;
        Ok(())
    }
}

/// The steps of a transaction that outlasts one call. Closing the connection rolls it back.
#[cfg(feature = "ctl")]
impl Database {
    /// Unlike a nest's reader, this needs no log: a backup may have none.
    pub(super) fn for_export(location: &Location) -> Result<Self, StoreError> {
        connect(location, Role::Reader)
            .and_then(Self::for_export_on)
            .map_err(Failure::before_commit)
    }

    pub(super) fn for_export_on(connection: Connection) -> Result<Self, Failure> {
        schema::inspect(&connection)?;
        connection.execute_batch(SETTINGS)?;
        Ok(Self {
            connection,
            role: Role::Reader,
            identity: FileIdentity::default(),
            flush: Cell::new(Flush::Now),
        })
    }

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
    if role == Role::Writer {
        location.create()?;
    }
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let db = Connection::open_with_flags(location.path(), flags)?;
    db.busy_timeout(BUSY_LIMIT)?;
    db.set_prepared_statement_cache_capacity(STATEMENTS);
    // Before anything is written, so that a file that is refused stays as it is.
    let content = schema::inspect(&db)?;
    if location.must_exist && !content.has_flocks_tables() {
        let text =
            "it holds no store. Correct the path, or remove `?mode=rw` to create an empty store";
        return Err(StoreError::misconfigured(text).into());
    }
    db.execute_batch(SETTINGS)?;
    if role == Role::Writer {
        prepare_for_writes(&db)?;
        log_opening(schema::create(&db)? != FileContent::Store, location);
    } else if content == FileContent::OtherTables {
        let text = "it has only another application's tables. Correct the path";
        return Err(StoreError::misconfigured(text).into());
    }
    Ok(db)
}

fn prepare_for_writes(db: &Connection) -> Result<(), Failure> {
    let mode: String = db.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
    if mode != "wal" {
        let text = "SQLite can't use a write-ahead log here. Put the file on a local disk";
        return Err(StoreError::misconfigured(text).into());
    }
    Ok(db.execute_batch(WRITER_SETTINGS)?)
}

#[cfg(test)]
mod tests {
    use crate::store::sqlite::database::*;

    #[test]
    fn a_transaction_syncs_even_if_the_one_before_has_failed_without_syncing() {
        let folder = crate::tests::TempDir::new();
        let location = Location::of(&folder.path().join("flock.db")).unwrap();
        let database = Database::open(&location, Role::Writer).unwrap();
        let level = |db: &Connection| {
            Ok(db.query_row("PRAGMA synchronous", [], |row| row.get::<_, u8>(0))?)
        };
        assert_eq!(database.transact(Flush::Later, level), Ok(1));
        database.transact(Flush::Later, |db| Ok(db.execute_batch("nonsense")?)).unwrap_err();
        assert_eq!(database.transact(Flush::Now, level), Ok(2));
    }
}
