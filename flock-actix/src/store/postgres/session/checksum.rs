//! A prepared statement that can't be mistaken for another of the same name.
//!
//! tokio-postgres names its statements `s0`, `s1` and so on in every process. So each statement gets a checksum of
//! its SQL as a last parameter, and fails unless that equals the checksum in its own text. The parameter has the rare
//! type `oid[]`, which the server checks, so the statements of other programs fail, too.

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row, Statement};
use xxhash_rust::xxh3::xxh3_64;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::session::Values;

#[derive(Clone, Debug)]
pub(super) struct CheckedStatement {
    statement: Statement,
    checksum: [u32; 2],
}

impl CheckedStatement {
    pub(super) async fn prepare(
        client: &Client,
        sql: &str,
        values: &Values<'_>,
    ) -> Result<Self, Failure> {
        let hash = xxh3_64(sql.as_bytes());
        let checksum @ [high, low] = [(hash >> 32) as u32, hash as u32];
        let types: Vec<_> =
            values.iter().map(|(_, of)| of.clone()).chain([Type::OID_ARRAY]).collect();
        // The server computes an offset before the first row, and refuses a negative one.
        let sql = format!("{sql} OFFSET -(${} <> '{{{high},{low}}}')::integer", types.len());
        Ok(Self { statement: client.prepare_typed(&sql, &types).await?, checksum })
    }

    pub(super) async fn query(
        &self,
        client: &Client,
        values: &Values<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let checksum = &self.checksum[..];
        let mut values: Vec<_> = values.iter().map(|(value, _)| *value).collect();
        values.push(&checksum);
        Ok(client.query(&self.statement, &values).await?)
    }
}
