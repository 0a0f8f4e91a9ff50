//! Finds out in which schema a session has Flock's tables. That depends on its `search_path`, and so
//! on its user.

use std::fmt;

use tokio_postgres::Client;

use crate::store::StoreError;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::quoting::identifier;

/// The catalogue also lists the tables of schemas that the user may not use.
const FIND: &str = "
    WITH stores AS (
        SELECT nspname::text AS name, pg_table_is_visible(c.oid) AS is_used
        FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace WHERE relname = 'flock_format')
    SELECT current_database()::text, current_user::text,
        coalesce((SELECT name FROM stores WHERE is_used), current_schema::text, ''),
        EXISTS (SELECT FROM stores WHERE is_used),
        ARRAY(SELECT name FROM stores WHERE NOT is_used ORDER BY name LIMIT 3)";

/// The database and the schema in which a session finds Flock's tables, and the session's user.
#[derive(Debug)]
pub(super) struct StoreLocation {
    database: String,
    pub(super) user: String,
    /// Where the tables are, or would be created. Empty if the user can use no schema.
    schema: String,
    pub(super) has_tables: bool,
    /// Some other schemas that have Flock's tables.
    pub(super) others: Vec<String>,
}

impl StoreLocation {
    pub(super) async fn find(db: &Client) -> Result<Self, Failure> {
        let row = db.query_typed_one(FIND, &[]).await?;
        Ok(Self {
            database: row.try_get(0)?,
            user: row.try_get(1)?,
            schema: row.try_get(2)?,
            has_tables: row.try_get(3)?,
            others: row.try_get(4)?,
        })
    }

    pub(super) fn schema(&self) -> Result<&str, StoreError> {
        let none = "the user searches no schema that it may use. Create one, grant USAGE on it, and \
                    add `schema=NAME` to the URL";
        if self.schema.is_empty() { Err(StoreError::misconfigured(none)) } else { Ok(&self.schema) }
    }

    /// Fails unless this is the schema that the URL names.
    pub(super) fn check_schema(&self, wanted: &str) -> Result<(), StoreError> {
        if self.schema == wanted {
            return Ok(());
        }
        Err(StoreError::misconfigured(format!(
            "the session doesn't use the schema {wanted:?}. Create it, and grant USAGE on it. Behind \
             a pooler, also run `ALTER USER {} SET search_path = {}`",
            identifier(&self.user),
            identifier(wanted)
        )))
    }

    /// Fails if a running nest would change to other tables, for example with a new user.
    pub(super) fn check_same(&self, opened: &Self) -> Result<(), StoreError> {
        // A pooler may lead the same user to a database of another name after a failover.
        let is_same_database = self.database == opened.database || self.user == opened.user;
        if self.schema == opened.schema && is_same_database {
            return Ok(());
        }
        Err(StoreError::misconfigured(format!(
            "this nest has opened {opened}, but a new connection leads to {self}. Name the database \
             and the `schema` in the URL, or correct the user's `search_path`"
        )))
    }

    /// Fails if new tables here would be a second store.
    pub(super) fn check_no_second_store(&self) -> Result<(), StoreError> {
        let Some(other) = self.others.first().filter(|_| !self.has_tables) else { return Ok(()) };
        Err(StoreError::misconfigured(format!(
            "Flock's tables are in the schema {other:?}, which the user {:?} doesn't search. Add \
             `schema={other}` to the URL, or name another schema for a second, empty store",
            self.user
        )))
    }
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { database, schema, user, .. } = self;
        write!(f, "database {database:?}, schema {schema:?}, as user {user:?}")
    }
}
