//! Creates the tables for views, and reads the list of views.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::migrations::SchemaPart;
use crate::store::postgres::queries::read_rows;
use crate::store::postgres::schema::{self, OR_BY_HAND};
use crate::store::postgres::session::Session;
use crate::store::sql::age;
use crate::store::views::sql::{FORMAT, unknown_format};
use crate::store::views::{ListedView, ViewId};

/// Whether the tables exist, and what the user lacks to work with them.
const ACCESS: &str = "
    SELECT to_regclass('flock_view_format') IS NOT NULL, string_agg(lack, '; ' ORDER BY lack) FROM (
        SELECT string_agg(privilege, ', ') || ' ON ' || name
        FROM unnest('{flock_views,flock_view_format,flock_view_rows,flock_view_gaps,flock_view_missing}'::text[]) AS name,
            unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
        WHERE (name <> 'flock_view_missing' OR privilege = 'SELECT')
            AND (NOT has_table_privilege(to_regclass(name), privilege) OR row_security_active(to_regclass(name)))
        GROUP BY name
        UNION ALL
        SELECT 'EXECUTE ON FUNCTION ' || string_agg(proname::text, ', ') FROM pg_proc
        WHERE proname LIKE 'flock_view_%' AND proname <> 'flock_view_notice' AND pg_function_is_visible(oid)
            AND NOT has_function_privilege(oid, 'EXECUTE')
    ) AS lacks (lack)";

/// Fails with [`Failure::Store`] if the tables exist, but this user or this build can't use them.
pub(in crate::store::postgres) async fn has_tables(db: &Client) -> Result<bool, Failure> {
    let row = db.query_typed_one(ACCESS, &[]).await?;
    if !row.try_get(0)? {
        return Ok(false);
    }
    if let Some(lacks) = row.try_get::<_, Option<&str>>(1)? {
        let text = format!("the user can't use views. Grant, without row-level security: {lacks}");
        return Err(StoreError::views_forbidden(text).into());
    }
    check_format(db).await.map(|()| true)
}

/// Whether the tables exist in this build's format, and this user may read them.
pub(in crate::store::postgres) async fn are_readable(db: &Client) -> Result<bool, Failure> {
    let sql = "SELECT has_table_privilege(to_regclass('flock_view_format'), 'SELECT') IS TRUE";
    Ok(db.query_typed_one(sql, &[]).await?.try_get(0)? && check_format(db).await.is_ok())
}

pub(in crate::store::postgres) async fn check_format(db: &Client) -> Result<(), Failure> {
    let format = db.query_typed_one("SELECT max(version) FROM flock_view_format", &[]).await?;
    match format.try_get::<_, Option<i32>>(0)? {
        Some(FORMAT) => Ok(()),
        Some(_) => Err(unknown_format().into()),
        None => Err(StoreError::misconfigured(format!(
            "the table flock_view_format is empty. If a dump has left out its row, run \
             `INSERT INTO flock_view_format VALUES ({FORMAT})`"
        ))
        .into()),
    }
}

pub(in crate::store::postgres) async fn create_tables(db: &Session) -> Result<(), Failure> {
    match schema::add_part(db, SchemaPart::Views).await {
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            Err(StoreError::views_forbidden(format!(
                "{}. The first nest with a view needs CREATE on the schema, and TRIGGER on flock_birds. \
                 {OR_BY_HAND}",
                error.text()
            ))
            .into())
        }
        Err(error) => Err(error),
        Ok(()) => has_tables(db).await.map(drop),
    }
}

pub(super) async fn list(db: &Client, flock: &str) -> Result<Vec<ListedView>, Failure> {
    let sql = "
        SELECT id, name, species, scanned_to, filler, abs(extract(epoch FROM now() - declared_at) * 1e6)::bigint,
            is_shown, is_active
        FROM flock_views WHERE flock = $1 ORDER BY number";
    read_rows(&db.query_typed(sql, &[(&flock, Type::TEXT)]).await?, |row| {
        Ok(ListedView {
            id: ViewId(row.try_get(0)?),
            name: row.try_get(1)?,
            species: row.try_get(2)?,
            scanned_to: row.try_get(3)?,
            filler: row.try_get(4)?,
            age: age(row.try_get(5)?),
            is_shown: row.try_get(6)?,
            is_active: row.try_get(7)?,
        })
    })
}
