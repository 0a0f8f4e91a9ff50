//! One transaction of DDL, which a nest runs, or prints for an administrator.

use tokio_postgres::Client;

use crate::store::postgres::default_privileges;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::quoting::literal;
use crate::store::postgres::session::Session;

/// Puts the schema of Flock's first tables at the front of `search_path`. Without this, later tables would go to the
/// first schema that the user searches. Version 0.1.2 has stored some there, so the other schemas stay in the path.
const PREFER_STORE_SCHEMA: &str = "
    SELECT set_config('search_path', relnamespace::regnamespace::text || ',' || current_setting('search_path'), true)
    FROM pg_class WHERE oid = to_regclass('flock_format');";

/// A migration, or DDL for one flock.
#[derive(Debug)]
pub(in crate::store::postgres) struct DdlStep {
    /// What it creates, such as "the inbox flock_inbox_shop".
    pub(in crate::store::postgres) title: String,
    /// Statements, each with its `;`.
    pub(in crate::store::postgres) sql: String,
    /// A condition in SQL. It reads only the catalog, and doesn't fail in an empty database.
    pub(in crate::store::postgres) is_done: String,
}

impl DdlStep {
    pub(in crate::store::postgres) async fn is_done(&self, db: &Client) -> Result<bool, Failure> {
        let sql = format!("SELECT ({}) IS TRUE", self.is_done);
        Ok(db.query_typed_one(&sql, &[]).await?.try_get(0)?)
    }

    /// Runs the SQL unless it is done. Returns whether it has.
    pub(in crate::store::postgres) async fn apply(&self, db: &Session) -> Result<bool, Failure> {
        self.apply_after(db, "").await
    }

    /// Like [`Self::apply`], but runs the statements `first` before the step, in the same transaction.
    pub(super) async fn apply_after(&self, db: &Session, first: &str) -> Result<bool, Failure> {
        if self.is_done(db).await? {
            return Ok(false);
        }
        // The statements of one message are one transaction, which needs nothing more from us.
        let last = default_privileges::after_ddl(db);
        let sql = format!("{first}{PREFER_STORE_SCHEMA}{}{last}", self.guarded());
        match db.batch_execute(&sql).await {
            Ok(()) => Ok(true),
            // Another nest has been faster.
            Err(_) if self.is_done(db).await.unwrap_or(false) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the step's SQL, preceded by a check that fails if the step is already done. So neither a slow nest
    /// nor an old printed script can undo a later step. An advisory lock lets one session at a time change the
    /// schema. The first half of its key is "Flck" in ASCII.
    pub(in crate::store::postgres) fn guarded(&self) -> String {
        let Self { title, sql, is_done } = self;
        let complaint = literal(&format!("the store already has {title}"));
        format!(
            "SET LOCAL lock_timeout = 3000;
DO $guard$ BEGIN
    PERFORM pg_advisory_xact_lock(1181508459, oid::integer) FROM pg_namespace WHERE nspname = current_schema;
    IF ({is_done}) THEN
        RAISE duplicate_object USING MESSAGE = {complaint};
    END IF;
END $guard$;

{sql}"
        )
    }
}
