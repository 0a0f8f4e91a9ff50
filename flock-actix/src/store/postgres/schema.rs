//! Checks that a server is fit to be the store, and creates the tables.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::sql::{check_format, damaged};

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

/// Checks each new connection, because the address may lead to another server than before.
pub(super) async fn check_server(db: &Client) -> Result<(), Failure> {
    let sql = "SELECT pg_is_in_recovery(), current_setting('transaction_read_only')::boolean,
                      current_setting('server_version_num')::integer,
                      current_setting('server_encoding'), to_regclass('flock_format') IS NOT NULL";
    let row = db.query_typed_one(sql, &[]).await?;
    let encoding: &str = row.try_get(3)?;
    // A failover can end the first two conditions. A standby isn't even read, as it may lag.
    let error = if row.try_get(0)? {
        StoreError::unavailable("the server is a read-only standby. Name the primary in the URL")
    } else if row.try_get(1)? {
        StoreError::unavailable("the database is read-only. See `default_transaction_read_only`")
    } else if row.try_get::<_, i32>(2)? < OLDEST_SERVER {
        StoreError::misconfigured("the server is too old. Flock needs version 12 or later")
    } else if !matches!(encoding, "UTF8" | "SQL_ASCII") {
        StoreError::misconfigured(format!(
            "the database's encoding {encoding} can't hold every name. Create one with UTF8"
        ))
    } else if row.try_get(4)? {
        return has_tables(db).await.map(drop);
    } else {
        return Ok(());
    };
    Err(error.into())
}

pub(super) async fn open(db: &Client) -> Result<(), Failure> {
    create(db, include_str!("schema.sql"), || has_tables(db)).await?;
    create(db, include_str!("schema-2.sql"), || has_entries(db)).await?;
    Ok(db.batch_execute(TRY_PERMISSIONS).await?)
}

/// Runs the SQL of one format, unless its tables exist.
async fn create<F>(db: &Client, sql: &str, exists: impl Fn() -> F) -> Result<(), Failure>
where
    F: Future<Output = Result<bool, Failure>>,
{
    if exists().await? {
        return Ok(());
    }
    // The statements of one message are one transaction, which needs nothing more from us.
    match db.batch_execute(sql).await {
        // If it has failed, another nest may have been faster.
        Err(error) if !exists().await? => Err(error.into()),
        _ => Ok(()),
    }
}

async fn has_entries(db: &Client) -> Result<bool, Failure> {
    let sql = "SELECT to_regclass('flock_entries') IS NOT NULL";
    Ok(db.query_typed_one(sql, &[]).await?.try_get(0)?)
}

/// Fails if the tables have another format.
async fn has_tables(db: &Client) -> Result<bool, Failure> {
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
