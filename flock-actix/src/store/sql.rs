//! What the SQLite store and the PostgreSQL store have in common.

use std::time::{Duration, Instant};

use flock_proto::{BirdName, Shown};

use crate::store::{DueQuery, Status, StoreError, StoreErrorKind, Write};

/// The number in the store's format table: the oldest format that a build must understand to use
/// the store. A store with a different number is refused. It is 1 for stores of format 2 as well,
/// because that format only adds tables.
pub(super) const FORMAT: i32 = 1;

/// A further number in that table while all work is paused. It is part of the pause's stored format, so a
/// store that has it must open.
const PAUSED_FORMAT: i32 = 1001;

/// How long an operation may go without progress, including every wait for a lock or a connection.
pub(super) const OPERATION_LIMIT: Duration = Duration::from_secs(5);

/// The lowest rate, in [bytes](Write::weight) per second, at which a commit is assumed to proceed while it shows no
/// progress: on the disk, or in the buffers of a network link.
const UNSEEN_BYTES_PER_SECOND: f64 = (512 << 10) as f64;

/// How many deletion markers, and how many receipts, one transaction removes. Commits wait for no
/// more than that.
pub(super) const EXPIRED_AT_ONCE: u16 = 1000;

/// How many entries of a trashed range the commit itself removes, and how many each later step does.
pub(super) const TRASHED_AT_ONCE: i64 = 128;
pub(super) const SWEPT_AT_ONCE: i64 = 500;

/// After this time, `expire` leaves the remaining rows for its next call.
const EXPIRY_LIMIT: Duration = Duration::from_secs(2);

/// How much longer than [`OPERATION_LIMIT`] this commit may go without progress.
pub(super) fn time_for(writes: &[Write]) -> Duration {
    let bytes: usize = writes.iter().map(Write::weight).sum();
    Duration::from_secs_f64(bytes as f64 / UNSEEN_BYTES_PER_SECOND)
}

/// Refuses tables of another version.
pub(super) fn check_format(found: i32) -> Result<(), StoreError> {
    let text = match found {
        FORMAT | PAUSED_FORMAT => return Ok(()),
        ..FORMAT => format!("its format is {found}, which no version of Flock has written"),
        _ => format!(
            "its format is {found}, but this build knows only format {FORMAT}. Run the newer \
             version of Flock that wrote it"
        ),
    };
    Err(StoreError::misconfigured(text))
}

/// The statement that adds or removes [`PAUSED_FORMAT`].
#[cfg(feature = "ctl")]
pub(super) fn mark_as_paused(is_paused: bool) -> String {
    if is_paused {
        format!("INSERT INTO flock_format VALUES ({PAUSED_FORMAT}) ON CONFLICT DO NOTHING")
    } else {
        format!("DELETE FROM flock_format WHERE version = {PAUSED_FORMAT}")
    }
}

pub(super) fn log_opening(is_new: bool, store: impl std::fmt::Display) {
    let what = if is_new { "created a new, empty store" } else { "opened the store" };
    tracing::info!("{what} in {}", Shown(&store.to_string()));
}

/// Repeats `remove`, which returns whether rows may be left, until none is or the time is up.
pub(super) async fn remove_expired<F>(remove: impl Fn() -> F) -> Result<(), StoreError>
where
    F: Future<Output = Result<bool, StoreError>>,
{
    let begun = Instant::now();
    while remove().await? && begun.elapsed() < EXPIRY_LIMIT {}
    Ok(())
}

/// The condition that the row `r` isn't trash. The arguments are expressions for its flock and its key.
pub(super) fn is_no_trash(flock: &str, key: &str) -> String {
    format!(
        "NOT EXISTS (SELECT 1 FROM flock_trash AS t \
         WHERE t.flock = {flock} AND t.name = r.name AND {key} >= t.low AND {key} < t.high)"
    )
}

/// A name that needs no quotes.
pub(super) fn name_in_sql(text: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };
    text.chars().map(plain).collect()
}

/// The time and the name after which a page of due birds begins. No name is empty.
pub(super) fn page_start(query: &DueQuery) -> (i64, &str) {
    query.after.as_ref().map_or((i64::MIN, ""), |after| (after.at, after.name.as_str()))
}

/// Converts a number to SQL's largest integer type, and saturates.
pub(super) fn integer(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Reads an age. It is negative if the store's clock was set back, and then counts as zero.
pub(super) fn age(micros: i64) -> Duration {
    Duration::from_micros(micros.try_into().unwrap_or(0))
}

pub(super) const fn status_text(status: Status) -> &'static str {
    match status {
        Status::Live => "live",
        Status::Stopped => "stopped",
        Status::Deleted => "deleted",
    }
}

pub(super) fn parse_status(text: &str) -> Result<Status, StoreError> {
    let known = [Status::Live, Status::Stopped, Status::Deleted];
    let status = known.into_iter().find(|status| status_text(*status) == text);
    status.ok_or_else(|| damaged(format_args!("a row has the unknown status {text:?}")))
}

pub(super) fn parse_name(text: &str) -> Result<BirdName, StoreError> {
    BirdName::new(text).map_err(|why| damaged(format_args!("a row has an invalid name: {why}")))
}

pub(super) fn damaged(how: impl std::fmt::Display) -> StoreError {
    let text = format!("the data is damaged ({how}). Restore it from a backup");
    StoreError::new(StoreErrorKind::Corrupt, text)
}

pub(super) fn partly_emptied() -> StoreError {
    let text = "the data is damaged (the table flock_format is empty, but others aren't). Restore it from a \
                backup. In a test database, stop all nests, and then empty all of Flock's tables";
    StoreError::new(StoreErrorKind::Corrupt, text)
}

/// The error for a copy of the schema that has the tables, but not the objects that `lacked` names.
pub(super) fn only_tables(lacked: &str) -> StoreError {
    StoreError::misconfigured(format!(
        "it has Flock's tables, but not their {lacked}, as if made from an ORM's list of tables such as \
         schema.rb. Leave Flock's tables out of that list, and create the database again"
    ))
}

pub(super) fn no_store() -> StoreError {
    StoreError::misconfigured("it holds no store. Correct the URL")
}

impl StoreError {
    pub(super) fn unavailable(text: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Unavailable, text)
    }
}

/// The query for [`Store::species`](super::Store::species). It skips from one species to the next in the two
/// indexes that have them. `flock` is a parameter or a literal, and `hint` may demand the named index.
pub(super) fn select_species(flock: &str, hint: impl Fn(&str) -> String) -> String {
    let skip = |name: &str, condition: &str| {
        let from = hint(&format!("flock_birds_{name}"));
        let rows =
            format!("SELECT species FROM flock_birds {from} WHERE flock = {flock} AND {condition}");
        format!(
            "{name} (found) AS (
                SELECT ({rows} ORDER BY species LIMIT 1)
                UNION ALL SELECT ({rows} AND species > found ORDER BY species LIMIT 1)
                FROM {name} WHERE found IS NOT NULL)"
        )
    };
    format!(
        "WITH RECURSIVE {}, {}
         SELECT found FROM listed WHERE found IS NOT NULL UNION SELECT found FROM due WHERE found IS NOT NULL",
        skip("listed", "status <> 'deleted'"),
        skip("due", "wake_at IS NOT NULL"),
    )
}
