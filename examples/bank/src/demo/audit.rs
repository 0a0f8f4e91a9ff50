//! Compares the database with the clients' books, to the cent.

use anyhow::{Result, ensure};
use harness::Postgres;

use super::clients::Books;
use super::{ACCOUNTS, OPENING_CENTS};

pub(super) fn run(postgres: &Postgres, books: &Books, transfers: usize) -> Result<()> {
    println!("audit");
    let check = |what: &str, expected: i64, sql: &str| {
        let found: i64 = postgres.query(sql)?.parse()?;
        println!("  {what}: {found}");
        ensure!(found == expected, "{what}: expected {expected}, found {found}");
        Ok(())
    };
    check("transfers recorded", transfers as i64, "SELECT count(*) FROM transfers")?;
    let total = ACCOUNTS as i64 * OPENING_CENTS;
    check("cents in all accounts", total, "SELECT sum(balance) FROM accounts")?;

    let balance = |id| OPENING_CENTS + books.changes.get(&id).unwrap_or(&0);
    let expected: Vec<_> = (0..ACCOUNTS).map(balance).collect();
    let sql = format!("SELECT count(*) FROM accounts WHERE balance <> (ARRAY{expected:?})[id + 1]");
    check("balances that differ from the clients' books", 0, &sql)?;

    let sql = format!(
        "SELECT count(*) FROM accounts LEFT JOIN (
             SELECT id, sum(amount) AS change
             FROM transfers, LATERAL (VALUES (payer, -cents), (payee, cents)) entry (id, amount)
             WHERE approved GROUP BY id
         ) changes USING (id) WHERE balance <> {OPENING_CENTS} + coalesce(change, 0)"
    );
    check("balances that differ from the recorded transfers", 0, &sql)?;

    let sql = "SELECT count(*) FROM (
                   SELECT fence < lag(fence) OVER (PARTITION BY payer ORDER BY seq) AS is_stale
                   FROM transfers
               ) writes WHERE is_stale";
    check("writes accepted from old instances", 0, sql)
}
