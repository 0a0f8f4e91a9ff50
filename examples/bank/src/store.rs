//! The connections to PostgreSQL, and the two queries of an account.

use std::sync::OnceLock;

use anyhow::{Context as _, Result, anyhow, bail};
use deadpool_postgres::tokio_postgres::NoTls;
use deadpool_postgres::{Client, Manager, Pool};
use flock_actix::Fence;

use crate::transfer::{Outcome, Transfer};

/// A static, because a bird's arguments are sent between nests and can't contain connections.
static POOL: OnceLock<Pool> = OnceLock::new();

/// Sets the database for all birds of this process. Connections are opened when they are needed.
pub(crate) fn open(url: &str) -> Result<()> {
    let pool = Pool::builder(Manager::new(url.parse()?, NoTls)).max_size(4).build()?;
    POOL.set(pool).map_err(|_| anyhow!("the store is already open"))
}

/// Locks out all instances with lower tokens. Returns the balance, if the account exists.
pub(crate) async fn claim(account: i32, fence: Fence) -> Result<Option<i64>> {
    let db = connection().await?;
    let sql = "UPDATE accounts SET fence = greatest(fence, $2) WHERE id = $1 RETURNING balance";
    let row = db.query_opt(&db.prepare_cached(sql).await?, &[&account, &bigint(fence)]).await?;
    Ok(row.map(|row| row.get("balance")))
}

/// Records a decision. Returns the outcome, and the payer's balance if the account exists.
pub(crate) async fn record(
    transfer: &Transfer,
    approved: bool,
    fence: Fence,
) -> Result<(Outcome, Option<i64>)> {
    let Transfer { key, payer, payee, cents } = transfer;
    let db = connection().await?;
    let query = db.prepare_cached("SELECT * FROM transfer($1, $2, $3, $4, $5, $6)").await?;
    let row = db.query_one(&query, &[key, payer, payee, cents, &approved, &bigint(fence)]).await?;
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

async fn connection() -> Result<Client> {
    Ok(POOL.get().context("the store isn't open")?.get().await?)
}

/// Shifts an unsigned token into the range of `bigint`, which keeps the order of tokens.
fn bigint(fence: Fence) -> i64 {
    i64::MIN.wrapping_add_unsigned(fence.0)
}
