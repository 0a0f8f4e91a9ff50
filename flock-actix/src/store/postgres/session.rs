//! A client that prepares its frequent statements, where that is safe.
//!
//! A pooler in transaction mode can give each statement another session of the server. The name of a prepared
//! statement may then mean nothing, or another client's statement. There are two guards against that:
//!
//! - `directness`: recognises most poolers at the login.
//! - `checksum`: makes another client's statement of the same name fail before it runs. The nest then sends its
//!   statement unprepared, and stops preparing statements.

mod checksum;
mod directness;

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use crate::base::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::checksum::CheckedStatement;
use crate::store::postgres::settings::Prepare;

/// Further statements of a session stay unprepared.
const MAX_PREPARED: usize = 128;

pub(super) type Argument<'a> = (&'a (dyn ToSql + Sync), Type);

pub(super) type Values<'a> = [Argument<'a>];

pub(super) type Db = Arc<Session>;

#[derive(Debug)]
pub(super) struct Session {
    client: Client,
    prepare_policy: Arc<PreparePolicy>,
    seems_direct: bool,
    /// Whether a tool uses it, and no nest.
    pub(super) is_administrator: bool,
    /// By their SQL.
    prepared: Mutex<HashMap<String, CheckedStatement>>,
}

/// Whether the sessions of one store prepare their statements.
#[derive(Debug)]
pub(super) struct PreparePolicy {
    setting: Prepare,
    /// Whether a session that seemed direct has turned out to be shared.
    has_met_pooler: AtomicBool,
}

impl PreparePolicy {
    pub(super) fn new(setting: Prepare) -> Arc<Self> {
        Arc::new(Self { setting, has_met_pooler: AtomicBool::new(false) })
    }

    fn on_pooler(&self) {
        if !self.has_met_pooler.swap(true, Ordering::Relaxed) {
            tracing::info!(
                "a pooler shares this nest's sessions of PostgreSQL, so it prepares no more statements"
            );
        }
    }
}

impl Session {
    pub(super) async fn new(
        client: Client,
        prepare_policy: Arc<PreparePolicy>,
        is_administrator: bool,
    ) -> Result<Self, Failure> {
        let seems_direct = directness::seems_direct(&client).await?;
        Ok(Self {
            client,
            prepare_policy,
            seems_direct,
            is_administrator,
            prepared: Mutex::default(),
        })
    }

    /// Whether the server's session belongs to this connection alone, as far as the nest knows.
    pub(super) fn is_direct(&self) -> bool {
        self.seems_direct && !self.prepare_policy.has_met_pooler.load(Ordering::Relaxed)
    }

    /// Runs a `SELECT` that a nest runs often, and that has no `OFFSET` at its end. The same SQL must always come
    /// with the same types.
    pub(super) async fn query_often(
        &self,
        sql: &str,
        values: &Values<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let is_repeat = match self.prepare_policy.setting {
            Prepare::Always => return self.query_prepared(sql, values).await,
            Prepare::IfDirect if self.is_direct() => match self.query_prepared(sql, values).await {
                Err(failure) if failure.may_be_due_to_shared_session() => true,
                result => return result,
            },
            Prepare::IfDirect | Prepare::Never => false,
        };
        let rows = self.client.query_typed(sql, values).await?;
        if is_repeat {
            self.prepare_policy.on_pooler();
        }
        Ok(rows)
    }

    async fn query_prepared(&self, sql: &str, values: &Values<'_>) -> Result<Vec<Row>, Failure> {
        let known = lock(&self.prepared).get(sql).cloned();
        let statement = match known {
            Some(statement) => statement,
            None if lock(&self.prepared).len() >= MAX_PREPARED => {
                return Ok(self.client.query_typed(sql, values).await?);
            }
            None => {
                let statement = CheckedStatement::prepare(&self.client, sql, values).await?;
                lock(&self.prepared).insert(sql.into(), statement.clone());
                statement
            }
        };
        statement.query(&self.client, values).await
    }
}

impl Deref for Session {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
