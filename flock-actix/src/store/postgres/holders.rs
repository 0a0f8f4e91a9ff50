//! Names the sessions that hold a lock for which Flock's wait has timed out. The server's error names neither them
//! nor the lock.
//!
//! Up to three sessions are named. None is named if the holder has ended by then, or if several transactions share
//! the lock on a row.

use flock_proto::BirdName;
use tokio_postgres::Client;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::texts;
use crate::store::postgres::quoting::literal;

/// Describes the row `a` of `pg_stat_activity`. Of another user's session, only a member of
/// `pg_read_all_stats` sees the state and the time. Of the statement, this has only the first word,
/// because the rest may hold secrets.
pub(super) const SESSION: &str = "
    format('the session %s (%s)', a.pid, concat_ws(', ',
        'user ' || a.usename, 'application ' || nullif(a.application_name, ''),
        CASE WHEN a.backend_type <> 'client backend' THEN a.backend_type
            WHEN a.pid IN (SELECT pid FROM pg_stat_progress_vacuum) THEN 'running VACUUM'
            WHEN a.state = 'active' THEN 'running ' || upper(substring(a.query FROM '^[[:space:]]*([A-Za-z]{1,12})'))
            ELSE a.state END,
        'since ' || to_char(a.xact_start AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS') || ' UTC'))";

/// Describes the row `p` of `pg_prepared_xacts`.
pub(super) const PREPARED: &str = "format('the prepared transaction %L', p.gid)";

const ON_FLOCKS_TABLES: &str = "
    relation IN (SELECT oid FROM pg_class WHERE starts_with(relname::text, 'flock_') AND pg_table_is_visible(oid))";

/// The advisory locks whose key begins with "Flck".
const ON_FLOCKS_KEYS: &str = "locktype = 'advisory' AND 1181508459 IN (classid, objid)";

const STOPS_WRITES: &str =
    "mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')";

/// What can block a statement.
#[derive(Clone, Copy, Debug)]
pub(super) enum Blocker<'a> {
    /// A lock on one of Flock's tables that stops all writes.
    TableLock,
    /// An open transaction that has written or locked any of Flock's rows.
    Writers,
    /// A transaction that has locked the rows of these birds.
    RowLocks { flock: &'a str, birds: &'a [BirdName] },
    /// Whatever keeps a trigger from being added to `flock_birds`: a writer, or a `VACUUM`.
    Maintenance,
    /// A transaction that has read one of these database views.
    Readers(&'a [&'a str]),
}

impl Blocker<'_> {
    /// Selects its rows of `pg_locks`.
    fn condition(self) -> String {
        match self {
            Self::TableLock => format!("({ON_FLOCKS_TABLES} OR {ON_FLOCKS_KEYS}) AND {STOPS_WRITES}"),
            Self::Writers => format!(
                "{ON_FLOCKS_KEYS} OR {ON_FLOCKS_TABLES} AND mode IN ('RowShareLock', 'RowExclusiveLock')"
            ),
            Self::RowLocks { flock, birds } => format!(
                "transactionid = ANY (ARRAY(
                     SELECT (SELECT xmax FROM flock_birds WHERE flock = {} AND name = bird) FROM unnest({}) AS bird))",
                literal(flock),
                array(birds.iter().map(BirdName::as_str))
            ),
            Self::Maintenance => {
                "relation = to_regclass('flock_birds') AND mode NOT IN ('AccessShareLock', 'RowShareLock')".into()
            }
            Self::Readers(views) => format!(
                "relation IN (SELECT oid FROM pg_class WHERE relname = ANY ({})
                     AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass('flock_format')))",
                array(views.iter().copied())
            ),
        }
    }

    /// What to do about it. In the error's text, the list of holders follows this.
    pub(super) const fn advice(self) -> &'static str {
        match self {
            Self::TableLock => "One of Flock's tables is locked. Wait for the holder, or end it",
            Self::Writers => {
                "An open transaction has locks on Flock's rows. Wait for it, or end it"
            }
            Self::RowLocks { .. } => "End the transaction that holds the lock",
            Self::Maintenance => {
                "This build must add a trigger to flock_birds. Wait for what works on that table, or end it"
            }
            Self::Readers(_) => "The database view is in use. Wait for its reader, or end it",
        }
    }
}

/// If the failure is a lock timeout, adds the sessions that hold the locks of `blocker`.
pub(super) async fn explain(db: &Client, failure: Failure, blocker: Blocker<'_>) -> Failure {
    if failure.is_lock_timeout()
        && let Some(holders) = find(db, &[blocker]).await
    {
        return StoreError::unavailable(failure.text()).and(holders).into();
    }
    failure
}

/// Returns sentences that name up to three holders of the first blocker that has any.
pub(super) async fn find(db: &Client, blockers: &[Blocker<'_>]) -> Option<String> {
    for blocker in blockers {
        // No statement waits for less than 0.1 s, so a younger transaction can't be the cause.
        let sql = format!(
            "SET LOCAL lock_timeout = 100; SET LOCAL jit = off;
             WITH locks AS (SELECT * FROM pg_locks WHERE granted AND pid IS DISTINCT FROM pg_backend_pid()),
             held AS (
                 SELECT * FROM locks WHERE ({condition})
                     AND (database IS NULL OR database = (SELECT oid FROM pg_database WHERE datname = current_database())))
             SELECT holder FROM (
                 SELECT {SESSION}, a.xact_start FROM pg_stat_activity AS a
                 WHERE a.pid IN (SELECT pid FROM held) AND (a.xact_start > now() - interval '0.1 s') IS NOT TRUE
                 UNION ALL
                 SELECT {PREPARED}, p.prepared FROM pg_prepared_xacts AS p
                 WHERE EXISTS (SELECT FROM held JOIN locks AS own USING (virtualtransaction)
                     WHERE held.pid IS NULL AND own.transactionid = p.transaction)
             ) AS holders (holder, since) ORDER BY since NULLS FIRST, holder LIMIT 3",
            condition = blocker.condition()
        );
        let holders = texts(db, &sql).await.ok()?;
        if !holders.is_empty() {
            return Some(format!("{}: {}", blocker.advice(), holders.join(", and ")));
        }
    }
    None
}

fn array<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    format!("ARRAY[{}]::text[]", texts.map(literal).collect::<Vec<_>>().join(","))
}
