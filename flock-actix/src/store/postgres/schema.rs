//! Checks that a server is fit to be the store, and creates the tables.
//!
//! - `step`: one transaction of DDL.
//! - `applied`: how much of each migration a store has. `statements`: what a migration's file creates.
//! - `migrator`: applies the migrations that a store lacks, or says why that fails.
//! - `content`: tells a store in use from tables that were emptied.

mod applied;
mod content;
mod migrator;
mod statements;
mod step;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::holders::{self, Blocker};
use crate::store::postgres::location::StoreLocation;
use crate::store::postgres::migrations::{Migration, SchemaPart};
pub(super) use crate::store::postgres::schema::applied::{AppliedMigrations, object_names};
pub(super) use crate::store::postgres::schema::content::SchemaContent;
pub(super) use crate::store::postgres::schema::migrator::{explain_wait, migrate};
pub(super) use crate::store::postgres::schema::step::DdlStep;
use crate::store::postgres::session::Session;
use crate::store::postgres::settings::Settings;
use crate::store::postgres::{access, functions};
use crate::store::sql::{log_opening, only_tables};

/// Ends the error of a nest that can't start without some DDL.
pub(super) const OR_BY_HAND: &str = "Instead of granting CREATE, you can apply the DDL that the program prints with `Builder::pending_ddl`";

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

/// Fails if any schema has the tables. The lock orders users who start together; its key is "Flck".
const REFUSE_SECOND_STORE: &str = "
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SET LOCAL lock_timeout = 3000;
    SELECT pg_advisory_xact_lock(1181508459);
    DO $$ BEGIN
        IF EXISTS (SELECT FROM pg_class WHERE relname = 'flock_format') THEN RAISE duplicate_table; END IF;
    END $$;";

pub(super) async fn check_server(db: &Client, must_write: bool) -> Result<(), Failure> {
    let sql = "SELECT pg_is_in_recovery(), current_setting('transaction_read_only')::boolean,
                      current_setting('server_version_num')::integer,
                      current_setting('server_encoding')";
    let row = db.query_typed_one(sql, &[]).await?;
    let encoding: &str = row.try_get(3)?;
    // The first two errors count as transient, because a failover can resolve them. A nest doesn't even read from a
    // standby, because that may lag.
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

/// Applies the migrations that every nest needs, and logs where the tables are.
pub(super) async fn open(db: &Session, settings: &Settings) -> Result<StoreLocation, Failure> {
    let url_names_schema = is_named(db, settings).await?;
    check_has_functions(db).await?;
    let content = SchemaContent::find(db).await?;
    let guard = if url_names_schema { "" } else { REFUSE_SECOND_STORE };
    let created = require(db, Migration::Birds, guard).await;
    let location = StoreLocation::find(db).await?;
    if !url_names_schema {
        location.check_no_second_store()?;
    }
    let is_new = created? || content == SchemaContent::Emptied;
    if !is_new {
        check_is_not_split(db).await?;
    }
    require(db, Migration::Maps, "").await?;
    if content == SchemaContent::Emptied {
        content::seed(db).await?;
    }
    db.batch_execute(TRY_PERMISSIONS).await?;
    migrate(db, SchemaPart::Core).await?;
    functions::check_rights(db).await?;
    log_opening(is_new, format_args!("{settings}, {location}"));
    if !location.others.is_empty() && (is_new || !url_names_schema) {
        tracing::warn!(
            "{settings}: this nest uses {location}, but the schemas {:?} have Flock's tables, too. \
             Give all nests of a flock the same `schema` in their URL",
            location.others
        );
    }
    Ok(location)
}

/// Applies all migrations of a part in one transaction, unless the store has the first.
pub(super) async fn add_part(db: &Session, part: SchemaPart) -> Result<(), Failure> {
    let applied = AppliedMigrations::find(db).await?;
    let Some(first) = part.migrations().next().filter(|first| !applied.has(*first)) else {
        return Ok(());
    };
    let sql = part.migrations().map(|migration| applied.step(migration).sql).collect();
    let step = DdlStep { sql, ..applied.step(first) };
    match step.apply(db).await {
        Ok(_) => Ok(()),
        Err(failure) => Err(holders::explain(db, failure, Blocker::Maintenance).await),
    }
}

/// Whether the URL says which schema to use.
pub(super) async fn is_named(db: &Client, settings: &Settings) -> Result<bool, Failure> {
    let sql = "SELECT source = 'client' FROM pg_settings WHERE name = 'search_path'";
    Ok(settings.schema.is_some() || db.query_typed_one(sql, &[]).await?.try_get(0)?)
}

/// Fails if a tool has copied the tables, but not their functions.
pub(super) async fn check_has_functions(db: &Client) -> Result<(), Failure> {
    // Both checks must read the statement's snapshot. `to_regclass` alone would also find a table that
    // another nest has created since then.
    let sql = "SELECT EXISTS (SELECT FROM pg_class WHERE oid = to_regclass('flock_format')) AND NOT EXISTS (
                   SELECT FROM pg_proc WHERE proname = 'flock_commit' AND pg_function_is_visible(oid))";
    if db.query_typed_one(sql, &[]).await?.try_get(0)? {
        Err(only_tables("functions").into())
    } else {
        Ok(())
    }
}

/// Applies a migration that creates the first tables. Returns whether the store had nothing of it.
async fn require(db: &Session, migration: Migration, guard: &str) -> Result<bool, Failure> {
    let applied = AppliedMigrations::find(db).await?;
    if applied.has(migration) {
        return Ok(false);
    }
    let is_new = !applied.is_begun(migration);
    match applied.step(migration).apply_after(db, if is_new { guard } else { "" }).await {
        Err(failure) if failure.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            let explained = access::explain(db, &failure).await;
            Err(explained.unwrap_or_else(|| failure.without_effect()).and(OR_BY_HAND).into())
        }
        has_run => Ok(has_run? && is_new),
    }
}

/// Fails if the user doesn't find `flock_entries`, but a schema has one that belongs to no store of its own.
pub(super) async fn check_is_not_split(db: &Client) -> Result<(), Failure> {
    let sql = "
        SELECT min(relnamespace::regnamespace::text) FROM pg_class AS c
        WHERE relname = 'flock_entries' AND to_regclass('flock_entries') IS NULL
            AND NOT EXISTS (SELECT FROM pg_class WHERE relname = 'flock_format' AND relnamespace = c.relnamespace)";
    let Some(schema) = db.query_typed_one(sql, &[]).await?.try_get::<_, Option<String>>(0)? else {
        return Ok(());
    };
    Err(StoreError::misconfigured(format!(
        "the maps and receipts of this store may be in the schema {schema}, which the user \
         doesn't search. Add it to `search_path`, or move `flock_entries`, `flock_receipts` and \
         their functions beside `flock_birds` with `ALTER … SET SCHEMA`"
    ))
    .into())
}
