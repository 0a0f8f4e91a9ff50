//! The PostgreSQL connection pool, and the two queries that an account's bird runs.

use anyhow::{Result, bail};
use deadpool_postgres::tokio_postgres::NoTls;
use deadpool_postgres::{Manager, Pool};
use flock_actix::Fence;

use crate::transfer::{Outcome, Transfer};

#[derive(Clone)]
pub(crate) struct Store(Pool);

impl Store {
    /// Creates a pool, which opens connections when they are needed.
    pub(crate) fn new(url: &str) -> Result<Self> {
        Ok(Self(Pool::builder(Manager::new(url.parse()?, NoTls)).max_size(4).build()?))
    }

    /// Stores the fencing token, so that the database rejects writes with lower tokens. Returns the
    /// balance, if the account exists.
    pub(crate) async fn claim(&self, account: i32, fence: Fence) -> Result<Option<i64>> {
        let db = self.0.get().await?;
        let sql = "UPDATE accounts SET fence = greatest(fence, $2) WHERE id = $1 RETURNING balance";
        let row = db.query_opt(&db.prepare_cached(sql).await?, &[&account, &bigint(fence)]).await?;
        Ok(row.map(|row| row.get("balance")))
    }

    /// Records the transfer as approved or declined. Returns the outcome and the payer's balance
    /// (`None` if the account doesn't exist).
    pub(crate) async fn record(
        &self,
        transfer: &Transfer,
        approved: bool,
        fence: Fence,
    ) -> Result<(Outcome, Option<i64>)> {
        let Transfer { key, payer, payee, cents } = transfer;
        let db = self.0.get().await?;
        let query = db.prepare_cached("SELECT * FROM transfer($1, $2, $3, $4, $5, $6)").await?;
        let row =
            db.query_one(&query, &[key, payer, payee, cents, &approved, &bigint(fence)]).await?;
        let outcome = match row.get("outcome") {
            "paid" => Outcome::Paid,
            "declined" => Outcome::Declined,
            "fenced" => Outcome::Fenced,
            "key-reused" => Outcome::KeyReused,
            "unknown-account" => Outcome::UnknownAccount,
            other => bail!("unknown outcome: {other}"),
        };
        Ok((outcome, row.get("remaining")))
    }
}

/// Maps a `u64` fencing token to PostgreSQL's signed `bigint`. The mapping preserves order.
fn bigint(fence: Fence) -> i64 {
    i64::MIN.wrapping_add_unsigned(fence.0)
}
