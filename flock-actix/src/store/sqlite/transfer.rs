//! One long transaction that reads or fills the whole file.
//!
//! - `views`: its part for the tables of views.
//! - `unlocked`: reads a file in a read-only folder.

mod unlocked;
mod views;

use std::fs::File;

use rusqlite::{Connection, params};

use crate::store::items::{Item, PAGE, PAGE_BYTES, Piece, RUNNING_FOR, Table};
use crate::store::sql::{integer, parse_name, parse_status, status_text};
use crate::store::sqlite::basics::{now, select};
use crate::store::sqlite::database::{Database, Role};
use crate::store::sqlite::failure::Failure;
use crate::store::sqlite::inbox::COLUMNS;
use crate::store::sqlite::location::{Location, io_failure};
use crate::store::sqlite::queries::INSERT;
use crate::store::sqlite::schema::has_table;
use crate::store::sqlite::transfer::unlocked::UnlockedFile;
use crate::store::sqlite::views::catalog;
use crate::store::sqlite::{inbox, trash};
use crate::store::{Row, StoreError};

#[derive(Debug)]
pub(in crate::store) struct Transaction {
    database: Database,
    location: Location,
    unlocked: Option<UnlockedFile>,
    /// The writers' lock. It is released after the connection has closed.
    _lock: Option<File>,
}

impl Transaction {
    pub(in crate::store) fn begin(url: &str, writes: bool) -> Result<Self, StoreError> {
        let location = Location::parse(url)?;
        let unlocked = if writes { None } else { UnlockedFile::if_needed(&location) };
        let opened = match &unlocked {
            Some(file) => file.open(&location).map(|database| (database, None)),
            None => open(&location, writes),
        };
        let (database, _lock) = opened.map_err(|error| error.of(&location))?;
        Ok(Self { database, location, unlocked, _lock })
    }

    pub(in crate::store) fn create_inbox(&self, flock: &str) -> Result<(), StoreError> {
        self.run(|db| inbox::create(db, flock))
    }

    pub(in crate::store) fn execute(&self, statement: &str) -> Result<(), StoreError> {
        self.run(|db| Ok(db.execute_batch(statement)?))
    }

    pub(in crate::store) fn count(&self, table: Table) -> Result<Vec<(String, i64)>, StoreError> {
        self.run(|db| {
            let exists = if table.is_of_views() {
                catalog::has_tables(db)?
            } else {
                has_table(db, table.name())?
            };
            if !exists {
                return Ok(Vec::new());
            }
            let sql = table.count_query(trash::exists(db)?);
            select(db, &sql, [], |row| Ok((row.get(0)?, row.get(1)?)))
        })
    }

    pub(in crate::store) fn has_nests(&self, flock: &str) -> Result<bool, StoreError> {
        let sql =
            "SELECT EXISTS (SELECT 1 FROM flock_nests WHERE flock = ?1 AND announced_at > ?2)";
        let since = now() - integer(RUNNING_FOR.as_micros());
        self.run(|db| Ok(db.query_row(sql, (flock, since), |row| row.get(0))?))
    }

    pub(in crate::store) fn read(
        &self,
        flock: &str,
        table: Table,
        after: Option<&Item>,
    ) -> Result<Vec<Item>, StoreError> {
        let (name, key) = after.map_or(("", &[][..]), Item::key);
        let kept = table.without_trash(self.run(trash::exists)?);
        let sql = match table {
            Table::Inbox => {
                let sql = format!(
                    "SELECT {COLUMNS}, inserted_at FROM flock_inbox WHERE +flock = ?1 AND id > ?2
                     ORDER BY id LIMIT {PAGE}"
                );
                let read = |row: &rusqlite::Row<'_>| inbox::row(row).map(Item::InboxRow);
                return self.run(|db| select(db, &sql, (flock, Item::inbox_key(after)), read));
            }
            Table::Views | Table::ViewRows | Table::ViewGaps => {
                return self.run(|db| views::read(db, flock, table, after));
            }
            Table::Birds => {
                "SELECT name, record, species, stamp, status, wake_at FROM flock_birds
                 WHERE flock = ?1 AND name > ?2 ORDER BY name LIMIT ?4"
            }
            Table::Entries => {
                &format!("SELECT name, value, key FROM flock_entries AS r
                 WHERE flock = ?1 AND (name, key) > (?2, ?3) AND {kept} ORDER BY name, key LIMIT ?4")
            }
            Table::Receipts => {
                "SELECT name, value, key, expires_at FROM flock_receipts
                 WHERE flock = ?1 AND (name, key) > (?2, ?3) ORDER BY name, key LIMIT ?4"
            }
        };
        self.run(|db| {
            let (mut select, mut page, mut bytes) = (db.prepare_cached(sql)?, Vec::new(), 0);
            let mut rows = select.query((flock, name, key, PAGE))?;
            while bytes < PAGE_BYTES
                && let Some(row) = rows.next()?
            {
                bytes += integer(row.get_ref(1)?.as_bytes().map_or(0, <[u8]>::len));
                page.push(item(table, row)?);
            }
            Ok(page)
        })
    }

    /// Returns the names that have no row.
    pub(in crate::store) fn absent(
        &self,
        flock: &str,
        names: &[&str],
    ) -> Result<Vec<String>, StoreError> {
        let sql = "SELECT value FROM json_each(?2)
                   WHERE NOT EXISTS (SELECT 1 FROM flock_birds WHERE flock = ?1 AND name = value)";
        let names = serde_json::Value::from(names).to_string();
        self.run(|db| select(db, sql, (flock, names), |row| Ok(row.get(0)?)))
    }

    pub(in crate::store) fn check_snapshot(&self) -> Result<(), StoreError> {
        self.unlocked.as_ref().map_or(Ok(()), |file| file.check(&self.location))
    }

    /// Returns how many of the rows were new.
    pub(in crate::store) fn write(&self, flock: &str, items: &[Item]) -> Result<u64, StoreError> {
        self.run(|db| items.iter().map(|item| Ok(insert(db, flock, item)? as u64)).sum())
    }

    pub(in crate::store) fn commit(self) -> Result<(), StoreError> {
        self.database.commit().map_err(|error| error.of(&self.location))
    }

    fn run<T>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        query(self.database.connection())
            .map_err(|failure| failure.before_commit().of(&self.location))
    }
}

fn open(location: &Location, writes: bool) -> Result<(Database, Option<File>), StoreError> {
    if !writes && !location.path().is_file() {
        return Err(StoreError::misconfigured("it doesn't exist. Correct the path"));
    }
    let lock = writes.then(|| location.open_lock()).transpose()?;
    if let Some(lock) = &lock {
        lock.lock().map_err(|why| io_failure("lock the file beside it", &why))?;
    }
    let database = if writes {
        Database::open(location, Role::Writer)?
    } else {
        Database::for_export(location)?
    };
    database.begin()?;
    Ok((database, lock))
}

fn item(table: Table, row: &rusqlite::Row<'_>) -> Result<Item, Failure> {
    let (name, value) = (parse_name(&row.get::<_, String>(0)?)?, row.get::<_, Vec<u8>>(1)?);
    if table == Table::Birds {
        let status = parse_status(&row.get::<_, String>(4)?)?;
        return Ok(Item::Bird(Row::new(
            name,
            row.get(2)?,
            row.get(3)?,
            status,
            row.get(5)?,
            value,
        )));
    }
    let piece = Piece { name, key: row.get::<_, Vec<u8>>(2)?.into(), value: value.into() };
    Ok(if table == Table::Entries { Item::Entry(piece) } else { Item::Receipt(piece, row.get(3)?) })
}

fn insert(db: &Connection, flock: &str, item: &Item) -> Result<usize, Failure> {
    let (name, key) = item.key();
    let added = match item {
        Item::View(view) => return views::replace(db, flock, view),
        Item::ViewRow(row) => views::add_row(db, row),
        Item::ViewGap(gap) => views::add_gap(db, gap),
        Item::InboxRow(row) => {
            let sql = "INSERT INTO flock_inbox (flock, bird, method, args, key, inserted_at, error, failures)
                       VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
            let error = row.setback.as_ref().map(|setback| &setback.error);
            let failures = row.setback.as_ref().map_or(0, |setback| setback.failures);
            let values =
                (flock, name, &row.method, &row.args, row.id.key, row.inserted_at, error, failures);
            db.prepare_cached(sql)?.execute(values)
        }
        Item::Bird(row @ Row { stamp, species, wake_at, record, .. }) => {
            let (status, deleted_at) =
                (status_text(row.status), row.is_expirable_marker().then(now));
            let values =
                (flock, name, row.slot(), stamp, species, status, wake_at, &record[..], deleted_at);
            db.prepare_cached(INSERT)?.execute(values)
        }
        Item::Entry(Piece { value, .. }) => {
            let sql = "INSERT INTO flock_entries (flock, name, key, value)
                       VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
            db.prepare_cached(sql)?.execute(params![flock, name, key, &value[..]])
        }
        Item::Receipt(Piece { value, .. }, expires_at) => {
            let sql = "INSERT INTO flock_receipts (flock, name, key, value, expires_at)
                       VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO NOTHING";
            db.prepare_cached(sql)?.execute(params![flock, name, key, &value[..], expires_at])
        }
    };
    Ok(added?)
}
