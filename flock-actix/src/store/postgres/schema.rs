//! Checks that a server is fit to be the store, and creates the tables.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Obstacle};
use crate::store::postgres::place::Place;
use crate::store::postgres::settings::Settings;
use crate::store::sql::{check_format, damaged, log_opening, no_store};

/// The first version with `plan_cache_mode`.
const OLDEST_SERVER: i32 = 120_000;

/// Needs every permission that the operations need, and changes nothing.
const TRY_PERMISSIONS: &str = "
    SET LOCAL lock_timeout = 3000;
    SELECT flock_commit('', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}');
    INSERT INTO flock_birds SELECT * FROM flock_birds WHERE false;
    INSERT INTO flock_nests SELECT * FROM flock_nests WHERE false;
    UPDATE flock_birds SET stamp = 0 WHERE false;
    UPDATE flock_nests SET name = '' WHERE false;
    DELETE FROM flock_birds WHERE false;
    INSERT INTO flock_entries SELECT * FROM flock_entries WHERE false;
    INSERT INTO flock_receipts SELECT * FROM flock_receipts WHERE false;
    UPDATE flock_entries SET value = '' WHERE false;
    UPDATE flock_receipts SET value = '' WHERE false;
    DELETE FROM flock_entries WHERE false;
    DELETE FROM flock_receipts WHERE false;
    DELETE FROM flock_nests WHERE false;";

const TRY_CLEARING: &str = "SELECT flock_clear('', '{}', '{}', '{}', '{}', '{}')";

/// The server checks the permissions although it calls none of the functions.
const TRY_BATCHES: &str = "
    SELECT flock_try_commit('', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}'), flock_preview('', '{}', 0, 0),
        flock_try_change('', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}'),
        flock_try_clear('', '{}', '{}', '{}', '{}', '{}')
    LIMIT 0";

const TRY_LISTING: &str = "SELECT flock_list_receipts('', '', '', '', 0)";

const TRY_TRASHING: &str = "
    SELECT flock_add_trash('', '{}', '{}', '{}', '{}', '{}', '{}', '{}', 0), flock_trash_first('', '', '', '', 0),
        flock_sweep('', 0), flock_read_without_trash('', 0, '', '', 0, false)
    LIMIT 0;
    INSERT INTO flock_trash SELECT * FROM flock_trash WHERE false;
    UPDATE flock_trash SET low = '' WHERE false;
    DELETE FROM flock_trash WHERE false";

const TRY_WAKING: &str = "SELECT flock_wake('', '{}', 0, 0, 0) LIMIT 0";

/// Fails if any schema has the tables. The lock orders users who start together; its key is "Flck".
const ONLY_THE_FIRST: &str = "
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SET LOCAL lock_timeout = 3000;
    SELECT pg_advisory_xact_lock(1181508459);
    DO $$ BEGIN
        IF EXISTS (SELECT FROM pg_class WHERE relname = 'flock_format') THEN RAISE duplicate_table; END IF;
    END $$;";

/// Without this, later tables would go to the first schema that the user searches. Version 0.1.2 has
/// put them there, so the other schemas stay.
pub(super) const BESIDE_THE_FIRST: &str = "
    SELECT set_config('search_path', relnamespace::regnamespace::text || ',' || current_setting('search_path'), true)
    FROM pg_class WHERE oid = 'flock_format'::regclass;";

/// The functions that a user can call. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Functions {
    #[default]
    Required,
    ForNamedMaps,
    ForBatches,
    ForCopies,
    ForLogs,
    ForWakes,
}

pub(super) async fn check_server(db: &Client, must_write: bool) -> Result<(), Failure> {
    let sql = "SELECT pg_is_in_recovery(), current_setting('transaction_read_only')::boolean,
                      current_setting('server_version_num')::integer,
                      current_setting('server_encoding')";
    let row = db.query_typed_one(sql, &[]).await?;
    let encoding: &str = row.try_get(3)?;
    // A failover can end the first two conditions. A nest doesn't even read a standby, as it may lag.
    let error = if must_write && row.try_get(0)? {
        StoreError::unavailable("the server is a read-only standby. Name the primary in the URL")
    } else if must_write && row.try_get(1)? {
        StoreError::unavailable("the database is read-only. See `default_transaction_read_only`")
    } else if row.try_get::<_, i32>(2)? < OLDEST_SERVER {
        StoreError::misconfigured("the server is too old. Flock needs version 12 or later")
    } else if !matches!(encoding, "UTF8" | "SQL_ASCII") {
        StoreError::misconfigured(format!(
            "the database's encoding {encoding} can't hold every name. Create one with UTF8"
        ))
    } else {
        return Ok(());
    };
    Err(error.into())
}

/// Creates the tables that are missing, and logs where they are.
pub(super) async fn open(db: &Client, settings: &Settings) -> Result<(Place, Functions), Failure> {
    let sql = "SELECT source = 'client' FROM pg_settings WHERE name = 'search_path'";
    let url_names_schema =
        settings.schema.is_some() || db.query_typed_one(sql, &[]).await?.try_get(0)?;
    let guard = if url_names_schema { "" } else { ONLY_THE_FIRST };
    let created = create(db, [guard, include_str!("migrations/01-birds.sql")], || has_tables(db)).await;
    let place = Place::find(db).await?;
    if !url_names_schema {
        place.check_no_second_store()?;
    }
    let is_new = created?;
    create(db, [BESIDE_THE_FIRST, include_str!("migrations/02-maps.sql")], || has_entries(db, is_new))
        .await?;
    db.batch_execute(TRY_PERMISSIONS).await?;
    let functions = extend(db).await?;
    log_opening(is_new, format_args!("{settings}, {place}"));
    if !place.others.is_empty() && (is_new || !url_names_schema) {
        tracing::warn!(
            "{settings}: this nest uses {place}, but the schemas {:?} have Flock's tables, too. \
             Give all nests of a flock the same `schema` in their URL",
            place.others
        );
    }
    Ok((place, functions))
}

/// Returns the functions that reads can use, and creates nothing.
pub(super) async fn find_for_reading(db: &Client) -> Result<Functions, Failure> {
    if !has_tables(db).await? {
        return Err(no_store().into());
    }
    if can_read(db, "flock_trash").await? {
        return Ok(Functions::ForLogs);
    }
    match can_call(db, "flock_preview", "SELECT flock_preview('', '{}', 0, 0) LIMIT 0").await {
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            Ok(Functions::Required)
        }
        exists => Ok(if exists? { Functions::ForBatches } else { Functions::Required }),
    }
}

/// Whether the table exists, and this user may read it.
pub(super) async fn can_read(db: &Client, table: &str) -> Result<bool, Failure> {
    let sql = "SELECT has_table_privilege(to_regclass($1), 'SELECT') IS TRUE";
    Ok(db.query_typed_one(sql, &[(&table, Type::TEXT)]).await?.try_get(0)?)
}

/// Creates what is optional. A user who may not do so keeps all that version 0.1.2 can do.
async fn extend(db: &Client) -> Result<Functions, Failure> {
    let steps = [
        (Functions::ForNamedMaps, include_str!("migrations/03-named-maps.sql"), "flock_clear", TRY_CLEARING),
        (Functions::ForBatches, include_str!("migrations/04-batches.sql"), "flock_preview", TRY_BATCHES),
        (
            Functions::ForCopies,
            include_str!("migrations/05-copies.sql"),
            "flock_list_receipts",
            TRY_LISTING,
        ),
        (Functions::ForLogs, include_str!("migrations/08-logs.sql"), "flock_sweep", TRY_TRASHING),
        (Functions::ForWakes, include_str!("migrations/09-wakes.sql"), "flock_wake", TRY_WAKING),
    ];
    let mut found = Functions::Required;
    for (functions, sql, name, trial) in steps {
        match create(db, [BESIDE_THE_FIRST, sql], || can_call(db, name, trial)).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => break,
            created => found = created.and(Ok(functions))?,
        }
    }
    Ok(found)
}

/// Runs the SQL of one format, unless its tables exist. Returns whether it has created them.
pub(super) async fn create<F>(
    db: &Client,
    sql: [&str; 2],
    exists: impl Fn() -> F,
) -> Result<bool, Failure>
where
    F: Future<Output = Result<bool, Failure>>,
{
    if exists().await? {
        return Ok(false);
    }
    // The statements of one message are one transaction, which needs nothing more from us.
    match db.batch_execute(&sql.concat()).await {
        // If it has failed, another nest may have been faster.
        Err(error) if !exists().await? => {
            Err(holders::explain(db, error.into(), Obstacle::Maintenance).await)
        }
        result => Ok(result.is_ok()),
    }
}

/// Fails if the user doesn't find the table, but a schema has one that belongs to no store of its own.
async fn has_entries(db: &Client, is_new: bool) -> Result<bool, Failure> {
    let sql = "
        SELECT to_regclass('flock_entries') IS NOT NULL, (
            SELECT min(relnamespace::regnamespace::text) FROM pg_class AS c WHERE relname = 'flock_entries'
            AND NOT EXISTS (SELECT FROM pg_class WHERE relname = 'flock_format' AND relnamespace = c.relnamespace))";
    let row = db.query_typed_one(sql, &[]).await?;
    match (row.try_get(0)?, row.try_get::<_, Option<&str>>(1)?) {
        (false, Some(schema)) if !is_new => Err(StoreError::misconfigured(format!(
            "the maps and receipts of this store may be in the schema {schema}, which the user \
             doesn't search. Add it to `search_path`, or move `flock_entries`, `flock_receipts` and \
             their functions beside `flock_birds` with `ALTER … SET SCHEMA`"
        ))
        .into()),
        (exists, _) => Ok(exists),
    }
}

/// Whether the database has this function. Fails if it has, but this user may not run `trial`.
async fn can_call(db: &Client, function: &str, trial: &str) -> Result<bool, Failure> {
    let sql = "SELECT to_regproc($1) IS NOT NULL";
    let exists = db.query_typed_one(sql, &[(&function, Type::TEXT)]).await?.try_get(0)?;
    if exists {
        db.batch_execute(trial).await?;
    }
    Ok(exists)
}

/// Fails if the tables have another format.
pub(super) async fn has_tables(db: &Client) -> Result<bool, Failure> {
    match db.query_typed_one("SELECT max(version) FROM flock_format", &[]).await {
        Ok(row) => {
            let format: Option<i32> = row.try_get(0)?;
            check_format(format.ok_or_else(|| damaged("the table flock_format is empty"))?)?;
            Ok(true)
        }
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
