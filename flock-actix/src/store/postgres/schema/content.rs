//! Tells a store in use from tables that were emptied, and inserts the initial rows into those again.

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::store::postgres::failure::Failure;
use crate::store::sql::{FORMAT, check_format, partly_emptied};
use crate::store::views;

/// One statement, because another nest may seed the tables and write a bird at any time. Rows of nests and of
/// the inbox don't count: a test may insert its calls before it starts a nest.
const IS_PARTLY_EMPTIED: &str = "
    SELECT NOT EXISTS (SELECT FROM flock_format) AND (EXISTS (SELECT FROM flock_birds)
        OR EXISTS (SELECT FROM flock_entries) OR EXISTS (SELECT FROM flock_receipts))";

/// What the schema holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store::postgres) enum SchemaContent {
    Nothing,
    /// Tables without rows, as after a test suite's clean-up or from a schema-only dump.
    Emptied,
    Store,
}

impl SchemaContent {
    /// Fails if the tables have another format, or have lost only some of their rows.
    pub(in crate::store::postgres) async fn find(db: &Client) -> Result<Self, Failure> {
        let format = match db.query_typed_one("SELECT max(version) FROM flock_format", &[]).await {
            Ok(row) => row.try_get::<_, Option<i32>>(0)?,
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {
                return Ok(Self::Nothing);
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(format) = format {
            check_format(format)?;
            return Ok(Self::Store);
        }
        if db.query_typed_one(IS_PARTLY_EMPTIED, &[]).await?.try_get(0)? {
            Err(partly_emptied().into())
        } else {
            Ok(Self::Emptied)
        }
    }
}

/// Inserts the rows that the migrations have inserted. A user without the rights for views leaves their part to
/// the first nest that has a view, whose error says what to do.
pub(super) async fn seed(db: &Client) -> Result<(), Failure> {
    let view_format = views::sql::FORMAT;
    let sql = format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
         SET LOCAL lock_timeout = 3000;
         INSERT INTO flock_format VALUES ({FORMAT}) ON CONFLICT DO NOTHING;
         DO $$ BEGIN
             IF NOT EXISTS (SELECT FROM flock_view_format) AND NOT EXISTS (SELECT FROM flock_views) THEN
                 INSERT INTO flock_view_format VALUES ({view_format}) ON CONFLICT DO NOTHING;
                 {witnesses}
             END IF;
         EXCEPTION WHEN undefined_table OR insufficient_privilege THEN
         END $$",
        witnesses = crate::store::postgres::views::witnesses::INSERT,
    );
    Ok(db.batch_execute(&sql).await?)
}
