//! Both releases go on with the stores that the bank of Flock 0.1.2 and 0.1.3 has written.
//!
//! That bank had no ledger. In each store, account 1 has paid 250 cents to account 2 with the key `rent`,
//! and has declined another transfer.

use anyhow::Result;
use harness::TempDir;

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, RELEASE_2, Server, check};

#[test]
fn a_store_of_version_0_1_2_is_whole() -> Result<()> {
    let store = include_bytes!(
        "../../../../tests/compatibility/released-api/fixtures/examples-0.1.2.sqlite"
    );
    go_on(RELEASE_1, store)?;
    go_on(RELEASE_2, store)
}

#[test]
fn a_store_of_version_0_1_3_is_whole() -> Result<()> {
    let store = include_bytes!(
        "../../../../tests/compatibility/released-api/fixtures/examples-0.1.3.sqlite"
    );
    go_on(RELEASE_1, store)?;
    go_on(RELEASE_2, store)
}

fn go_on(release: &str, store: &[u8]) -> Result<()> {
    let folder = TempDir::in_memory()?;
    std::fs::write(folder.path().join("bank.db"), store)?;
    let database = Database::Sqlite(folder);
    let report = check(release, &database)?;
    assert!(report.starts_with("account: 2 birds"), "{report}");

    // No account has woken yet.
    let server = Server::start(release, "nest-1", &database)?;
    database.wait_for(BALANCES, &["1|9750", "2|10250"])?;
    database.wait_for("SELECT count(*) FROM bank_ledger", &["0"])?;
    database.ensure_ledger_agrees()?;

    assert_eq!(server.transfer("key=rent&payer=1&payee=2&cents=250")?, (200, "paid".into()));
    assert_eq!(server.transfer("key=rent&payer=1&payee=2&cents=251")?.0, 409);
    let payer = r#"{"cents":9750,"paid":1,"declined":1,"received":0,"on_their_way":0}"#;
    let payee = r#"{"cents":10250,"paid":0,"declined":0,"received":1,"on_their_way":0}"#;
    assert_eq!([server.statement(1)?, server.statement(2)?], [payer, payee]);

    assert_eq!(server.transfer("key=tea&payer=1&payee=2&cents=50")?.0, 200);
    database.credit(1, r#"{"cents": 7, "why": "interest"}"#)?;
    let balances = "SELECT account, opening, balance FROM bank_balances ORDER BY account";
    database.wait_for(balances, &["1|9750|9707", "2|10250|10300"])?;
    database.ensure_ledger_agrees()
}
