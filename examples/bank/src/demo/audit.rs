//! Compares the accounts with the clients' books, to the cent.

use anyhow::{Result, ensure};
use harness::{Cluster, Http, NESTS, retry};

use super::clients::Books;
use crate::account::{ACCOUNTS, OPENING_CENTS, Statement};

pub(super) fn ensure_unused(cluster: &Cluster) -> Result<()> {
    let is_unused =
        statements(cluster)?.iter().all(|statement| statement.paid + statement.declined == 0);
    ensure!(
        is_unused,
        "DATABASE_URL has a bank already; the demonstration needs an empty database"
    );
    Ok(())
}

pub(super) fn run(cluster: &Cluster, clients: &Books, transfers: usize) -> Result<()> {
    println!("audit");
    // The restart leaves only what is stored.
    cluster.restart_all()?;
    let accounts = statements(cluster)?;
    let sum = |count: fn(&Statement) -> usize| accounts.iter().map(count).sum::<usize>() as i64;
    check(
        "transfers recorded",
        transfers as i64,
        sum(|statement| statement.paid + statement.declined),
    )?;
    let total = i64::from(ACCOUNTS) * OPENING_CENTS;
    check("cents in all accounts", total, accounts.iter().map(|account| account.cents).sum())?;
    let expected = |id| OPENING_CENTS + clients.changes.get(&id).unwrap_or(&0);
    let wrong = (0..).zip(&accounts).filter(|(id, account)| account.cents != expected(*id));
    check("balances that differ from the clients' books", 0, wrong.count() as i64)?;
    check(
        "payments minus deposits",
        0,
        sum(|statement| statement.paid) - sum(|statement| statement.received),
    )
}

pub(super) fn check(what: &str, expected: i64, found: i64) -> Result<()> {
    println!("  {what}: {found}");
    ensure!(found == expected, "{what}: expected {expected}, found {found}");
    Ok(())
}

pub(super) fn statements(cluster: &Cluster) -> Result<Vec<Statement>> {
    let http = Http::default();
    let read = |id| {
        let url = cluster.url(NESTS[0], &format!("/accounts/{id}"))?;
        let (status, body) = http.get(&url, None)?.finish()?;
        ensure!(status == 200, "{url}: {status} {body}");
        Ok(serde_json::from_str(&body)?)
    };
    (0..ACCOUNTS).map(|id| retry(|| read(id))).collect()
}
