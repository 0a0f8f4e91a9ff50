//! A client that prepares its frequent statements, where that is safe.
//!
//! A pooler in transaction mode can give each statement another session of the server. The name of a prepared
//! statement may then mean nothing, or another client's statement. `directness` rules that out.

mod directness;

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, Statement};

use crate::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::settings::Prepare;

/// Further statements of a session stay unprepared.
const MAX_PREPARED: usize = 128;

pub(super) type Values<'a> = [(&'a (dyn ToSql + Sync), Type)];

pub(super) type Db = Arc<Session>;

#[derive(Debug)]
pub(super) struct Session {
    client: Client,
    /// By their SQL. `None` if the session must prepare nothing.
    prepared: Option<Mutex<HashMap<String, Statement>>>,
}

impl Session {
    pub(super) async fn new(client: Client, prepare: Prepare) -> Result<Self, Failure> {
        let prepares = match prepare {
            Prepare::Always => true,
            Prepare::IfDirect => directness::is_direct(&client).await?,
            Prepare::Never => false,
        };
        Ok(Self { client, prepared: prepares.then(Mutex::default) })
    }

    /// Runs a statement that a nest runs often. The same SQL must always come with the same types.
    pub(super) async fn query_often(
        &self,
        sql: &str,
        values: &Values<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let Some(statement) = self.statement(sql, values).await? else {
            return Ok(self.client.query_typed(sql, values).await?);
        };
        let values: Vec<_> = values.iter().map(|(value, _)| *value).collect();
        Ok(self.client.query(&statement, &values).await?)
    }

    async fn statement(
        &self,
        sql: &str,
        values: &Values<'_>,
    ) -> Result<Option<Statement>, Failure> {
        let Some(prepared) = &self.prepared else { return Ok(None) };
        let known = lock(prepared).get(sql).cloned();
        if known.is_some() || lock(prepared).len() >= MAX_PREPARED {
            return Ok(known);
        }
        let types: Vec<_> = values.iter().map(|(_, of)| of.clone()).collect();
        let statement = self.client.prepare_typed(sql, &types).await?;
        lock(prepared).insert(sql.into(), statement.clone());
        Ok(Some(statement))
    }
}

impl Deref for Session {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
