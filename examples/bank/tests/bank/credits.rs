//! An `INSERT` into the inbox credits an account.

use anyhow::Result;
use harness::retry;

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, Server};

const LINES: &str = "SELECT account, cents, why FROM bank_ledger ORDER BY account, position";

on_both_stores!(a_credit_waits_for_a_server_and_takes_effect_once);
fn a_credit_waits_for_a_server_and_takes_effect_once(database: &Database) -> Result<()> {
    let server = Server::start(RELEASE_1, "nest-1", database)?;
    retry(|| database.credit(7, r#"{"cents": 500, "why": "wages"}"#))?;
    database.wait_for(LINES, &["7|500|wages"])?;
    server.stop()?;

    database.credit(7, r#"{"cents": 20}"#)?;
    let _server = Server::start(RELEASE_1, "nest-1", database)?;
    database.wait_for(LINES, &["7|500|wages", "7|20|"])?;
    assert_eq!(database.query(BALANCES)?, ["7|10520"]);
    Ok(())
}

on_both_stores!(a_refused_credit_is_noted_and_holds_up_no_other);
fn a_refused_credit_is_noted_and_holds_up_no_other(database: &Database) -> Result<()> {
    let _server = Server::start(RELEASE_1, "nest-1", database)?;
    for cents in [-5, 1_000_001, 1_000_000] {
        retry(|| database.credit(7, &format!(r#"{{"cents": {cents}, "why": "a prize"}}"#)))?;
    }
    let lines = [
        "7|0|refused -5 cents: a prize",
        "7|0|refused 1000001 cents: a prize",
        "7|1000000|a prize",
    ];
    database.wait_for(LINES, &lines)?;
    assert_eq!(database.query(BALANCES)?, ["7|1010000"]);
    Ok(())
}
