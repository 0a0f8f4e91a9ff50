//! The progress file of a run. `docs/internals/formats.md` specifies it.
//!
//! It is an SQLite database, which gives a run all that it needs: a kill or a full disk leaves it whole, a second
//! flockctl finds it locked, and a million names need no more memory than a thousand.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension as _, params};
use serde::Serialize;

use crate::arguments::repairs::Action;
use crate::failure::{Code, Failure, Result};
use crate::output::option;

/// The bytes `FlkR`.
const APPLICATION: i32 = 0x466c_6b52;
/// Format 1 has no `--expect`.
const FORMAT: i32 = 2;

const SCHEMA: &str = "
    CREATE TABLE run (key TEXT NOT NULL, flock TEXT NOT NULL, action TEXT NOT NULL);
    CREATE TABLE birds (
        name TEXT PRIMARY KEY, json TEXT, state TEXT NOT NULL DEFAULT 'waiting', error TEXT, key_expires_at INTEGER,
        expected TEXT
    ) WITHOUT ROWID";

pub(super) struct Progress {
    db: Connection,
    path: PathBuf,
    /// Set until the run begins. A draft is deleted on drop, because a file without a run would only make the next
    /// attempt fail.
    is_draft: bool,
}

/// What a run does. Each bird gets the same idempotency `key`.
pub(super) struct Plan {
    pub(super) key: String,
    pub(super) flock: String,
    pub(super) action: Action,
}

pub(super) struct Bird {
    pub(super) name: String,
    pub(super) json: Option<String>,
    pub(super) expected: Option<String>,
    pub(super) state: State,
    pub(super) error: Option<String>,
    /// Until when the request is safe to repeat, in seconds since 1970. Set only while it may have taken effect.
    pub(super) key_expires_at: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Waiting,
    Done,
    /// `resume` tries again.
    Failed,
    /// The bird doesn't exist, lacks the expected values, or its method has returned an error. That is final, so that
    /// `resume` leaves a later bird of this name alone.
    Refused,
    /// A request may have taken effect, and its key may have expired.
    Unknown,
}

#[derive(Serialize)]
pub(super) struct Tally {
    pub(super) done: u64,
    pub(super) failed: u64,
    pub(super) waiting: u64,
}

impl Progress {
    /// Without a path, the progress is kept in a temporary file.
    pub(super) fn create(path: Option<&Path>) -> Result<Self> {
        if let Some(path) = path {
            create_empty(path)?;
        }
        let mut progress = Self::lock(path)?;
        // Fails if another flockctl has just begun a run in this file.
        progress.checked(progress.db.execute_batch(SCHEMA))?;
        progress.is_draft = path.is_some();
        Ok(progress)
    }

    pub(super) fn open(path: &Path) -> Result<Self> {
        let progress = Self::lock(Some(path))?;
        let sql = "SELECT * FROM pragma_application_id, pragma_user_version";
        let marks = progress.db.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)));
        let why = match progress.checked(marks)? {
            (APPLICATION, 1..=FORMAT) => {
                progress.checked(progress.db.execute_batch("COMMIT"))?;
                return Ok(progress);
            }
            (APPLICATION, _) => "is from a newer flockctl; resume the run with that one",
            _ => "has no run. If flockctl was ended before it had begun one, no bird was changed",
        };
        Err(Code::Refused.because(format!("{} {why}", path.display())))
    }

    /// Opens the file, and begins a transaction. The lock stays until the process ends.
    fn lock(path: Option<&Path>) -> Result<Self> {
        // SQLite gives some relative names, such as `:memory:`, another meaning.
        let path = path.map(|path| Path::new(".").join(path)).unwrap_or_default();
        let db = Connection::open_with_flags(&path, OpenFlags::SQLITE_OPEN_READ_WRITE);
        let db = db.and_then(|db| {
            db.busy_timeout(Duration::ZERO)?;
            db.execute_batch("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE")?;
            Ok(db)
        });
        Ok(Self { db: db.map_err(|error| unusable(&path, &error))?, path, is_draft: false })
    }

    pub(super) fn add(&self, name: &str, [json, expected]: [Option<&str>; 2]) -> Result {
        let sql = "INSERT INTO birds (name, json, expected) VALUES (?1, ?2, ?3) \
                   ON CONFLICT (name) DO UPDATE SET json = ?2 WHERE json IS ?2 AND expected IS ?3";
        let added = self
            .db
            .prepare_cached(sql)
            .and_then(|mut sql| sql.execute(params![name, json, expected]));
        if self.checked(added)? == 0 {
            return Err(
                Code::Usage.because(format!("the list has {name} twice, with different JSON"))
            );
        }
        Ok(())
    }

    /// Commits the plan together with all names, so that no run has only a part of its list.
    pub(super) fn begin(mut self, key: &str, flock: &str, action: &Action) -> Result<Self> {
        let action = serde_json::json!(action).to_string();
        self.checked(self.db.execute("INSERT INTO run VALUES (?, ?, ?)", [key, flock, &action]))?;
        let sql = format!(
            "PRAGMA application_id = {APPLICATION}; PRAGMA user_version = {FORMAT}; COMMIT"
        );
        self.checked(self.db.execute_batch(&sql))?;
        self.is_draft = false;
        Ok(self)
    }

    pub(super) fn plan(&self) -> Result<Plan> {
        self.checked(self.db.query_row("SELECT key, flock, action FROM run", [], |row| {
            let action = serde_json::from_str(&row.get::<_, String>(2)?);
            let action =
                action.map_err(|why| rusqlite::Error::ToSqlConversionFailure(why.into()))?;
            Ok(Plan { key: row.get(0)?, flock: row.get(1)?, action })
        }))
    }

    /// Returns the first bird after this name that waits, or may be tried again.
    pub(super) fn next(&self, after: &str) -> Result<Option<Bird>> {
        let sql = "SELECT * FROM birds \
                   WHERE name > ? AND state IN ('waiting', 'failed') ORDER BY name LIMIT 1";
        let read = |row: &rusqlite::Row<'_>| {
            Ok(Bird {
                name: row.get("name")?,
                json: row.get("json")?,
                // A file of format 1 may lack this column.
                expected: row
                    .as_ref()
                    .column_index("expected")
                    .map_or(Ok(None), |at| row.get(at))?,
                state: State::Waiting,
                error: None,
                key_expires_at: row.get("key_expires_at")?,
            })
        };
        self.checked(
            self.db.prepare_cached(sql).and_then(|mut sql| sql.query_row([after], read).optional()),
        )
    }

    /// Writes the states of these birds, and returns once they are on the disk.
    pub(super) fn save<'a>(&self, birds: impl IntoIterator<Item = &'a Bird>) -> Result {
        let sql = "UPDATE birds SET state = ?, error = ?, key_expires_at = ? WHERE name = ?";
        self.checked(self.db.unchecked_transaction().and_then(|transaction| {
            for Bird { name, state, error, key_expires_at, .. } in birds {
                transaction.prepare_cached(sql)?.execute(params![
                    state.name(),
                    error,
                    key_expires_at,
                    name
                ])?;
            }
            transaction.commit()
        }))
    }

    pub(super) fn tally(&self) -> Result<Tally> {
        let [done, waiting, all] =
            ["state = 'done'", "state = 'waiting'", "true"].map(|wanted| self.count(wanted));
        let done = done?;
        let waiting = waiting?;
        Ok(Tally { done, failed: all? - done - waiting, waiting })
    }

    /// How many birds [`Self::next`] will return.
    pub(super) fn left(&self) -> Result<u64> {
        self.count("state IN ('waiting', 'failed')")
    }

    fn count(&self, condition: &'static str) -> Result<u64> {
        let sql = format!("SELECT count(*) FROM birds WHERE {condition}");
        self.checked(self.db.query_row(&sql, [], |row| row.get(0))).map(i64::unsigned_abs)
    }

    /// Visits the name, the state and the error of each bird that has failed.
    pub(super) fn each_failure(&self, mut visit: impl FnMut(&str, &str, &str) -> Result) -> Result {
        let sql = "SELECT name, state, error FROM birds WHERE error IS NOT NULL ORDER BY name";
        let mut query = self.checked(self.db.prepare(sql))?;
        let rows = query.query_map([], |row| <(String, String, String)>::try_from(row));
        for row in self.checked(rows)? {
            let (name, state, error) = self.checked(row)?;
            visit(&name, &state, &error)?;
        }
        Ok(())
    }

    fn checked<T>(&self, result: rusqlite::Result<T>) -> Result<T> {
        result.map_err(|error| unusable(&self.path, &error))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_draft {
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl State {
    const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Refused => "refused",
            Self::Unknown => "unknown",
        }
    }
}

impl Tally {
    pub(super) const fn all(&self) -> u64 {
        self.done + self.failed + self.waiting
    }
}

pub(super) fn how_to_resume(path: &Path) -> String {
    format!("`flockctl each resume {}`", option("progress", path.display()))
}

/// Only its owner can read the file, because names may be personal.
fn create_empty(path: &Path) -> Result {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.create(true).append(true).open(path).and_then(|file| file.metadata());
    let resume = how_to_resume(path);
    let path = path.display();
    let file =
        file.map_err(|error| Code::Refused.because(format!("can't create {path}: {error}")))?;
    if file.len() > 0 || !file.is_file() {
        let hint = format!("{resume} goes on with its run. A new run needs a new file");
        return Err(Code::Refused.because(format!("{path} exists already")).hint(hint));
    }
    Ok(())
}

fn unusable(path: &Path, error: &rusqlite::Error) -> Failure {
    let path = path.strip_prefix(".").unwrap_or(path).display();
    let failure = Code::Refused.because(format!("can't use the progress file {path}: {error}"));
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy) => {
            failure.hint("another flockctl works on this run; wait for its end")
        }
        Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure) => {
            failure.hint("make room on its disk")
        }
        _ => failure,
    }
}
