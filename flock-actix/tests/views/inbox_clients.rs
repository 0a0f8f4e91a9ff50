//! What inserts into the inbox: SQL programs, triggers, Python, Rust, and a role with one grant.

use std::process::Command;

use crate::inbox::{INSERT, insert, until_booked};
use crate::postgres::hold;
use crate::site::Site;
use crate::wallets::*;

on!(sqlite, sqlite3, postgres: a_trigger_inserts_a_row_that_commits_with_its_cause);
async fn a_trigger_inserts_a_row_that_commits_with_its_cause(site: &Site) {
    let nest = site.nest(wallets).await;
    let row = format!("{INSERT} VALUES ('wallet-' || NEW.wallet, 'book'");
    let trigger = match site {
        Site::Postgres(_) => format!(
            "CREATE FUNCTION credit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                {row}, jsonb_build_object('cents', NEW.cents)); RETURN NEW; END $$;
             CREATE TRIGGER credit AFTER INSERT ON refunds FOR EACH ROW EXECUTE FUNCTION credit()"
        ),
        _ => format!(
            "CREATE TRIGGER credit AFTER INSERT ON refunds BEGIN
                {row}, json_object('cents', NEW.cents)); END"
        ),
    };
    site.sql(&format!("CREATE TABLE refunds (wallet integer, cents integer); {trigger}")).unwrap();
    site.sql("BEGIN; INSERT INTO refunds VALUES (1, 9); ROLLBACK").unwrap();
    site.sql("INSERT INTO refunds VALUES (1, 5), (1, -3)").unwrap();
    until_booked(&nest, 1, &[5, -3]).await;
}

#[actix::test]
#[ignore = "needs Python"]
async fn python_inserts_rows_in_its_own_transactions() {
    const SCRIPT: &str = "
import json, sqlite3
db = sqlite3.connect('shop.db', timeout=30)
for cents, end in [(9, db.rollback), (5, db.commit)]:
    db.execute('INSERT INTO flock_inbox_shop VALUES (?, ?, ?)', ('wallet-1', 'book', json.dumps({'cents': cents})))
    end()";
    if !flock_browser::is_available("python3", Command::new("python3").arg("--version")) {
        return;
    }
    let site = Site::sqlite().unwrap();
    let Site::Sqlite(folder, _) = &site else { unreachable!() };
    let nest = site.nest(wallets).await;
    let output = Command::new("python3").args(["-c", SCRIPT]).current_dir(folder.path()).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    until_booked(&nest, 1, &[5]).await;
}

on!(postgres: rust_inserts_a_typed_call_in_its_own_transaction);
async fn rust_inserts_a_typed_call_in_its_own_transaction(site: &Site) {
    let nest = site.nest(wallets).await;
    let transaction = hold(site, "").await;
    let row = wallet(&nest, 7).book(i64::MAX).into_inbox_row().unwrap();
    let sql = "INSERT INTO flock_inbox_shop (bird, method, args) VALUES ($1, $2, $3)";
    transaction.execute(sql, &[&row.bird, &row.method, &row.args]).await.unwrap();
    transaction.batch_execute("COMMIT").await.unwrap();
    until_booked(&nest, 7, &[i64::MAX]).await;
}

on!(postgres: one_grant_allows_inserting_and_nothing_else);
async fn one_grant_allows_inserting_and_nothing_else(site: &Site) {
    let nest = site.nest(wallets).await;
    // This row stays.
    insert(site, &[["wallet-2", "secret", "{}"]]);
    site.sql("CREATE ROLE billing; GRANT INSERT ON flock_inbox_shop TO billing").unwrap();
    let as_billing = |sql: &str| site.sql(&format!("SET ROLE billing; {sql}"));
    as_billing(&format!(r#"{INSERT} VALUES ('wallet-1', 'book', '{{"cents": 5}}')"#)).unwrap();
    until_booked(&nest, 1, &[5]).await;
    for sql in [
        "SELECT * FROM flock_inbox_shop",
        "DELETE FROM flock_inbox_shop",
        "SELECT * FROM flock_inbox",
        "SELECT * FROM flock_birds",
        "SELECT * FROM flock_inbox_heads('shop', '', NULL, 9)",
        "INSERT INTO flock_inbox (flock, bird, method, args) VALUES ('other', 'a', 'b', '{}')",
    ] {
        assert!(as_billing(sql).unwrap_err().contains("permission denied"), "{sql}");
    }
}

on!(sqlite, postgres: a_row_beyond_a_limit_fails_its_statement);
async fn a_row_beyond_a_limit_fails_its_statement(site: &Site) {
    let _nest = site.nest(wallets).await;
    let long = "x".repeat(65_537);
    for (values, limit) in [
        ("'', 'book', '{}'".to_owned(), "bird_has_1_to_1024_bytes"),
        (format!("'wallet-1', 'book', '{long}'"), "args_have_up_to_64_kib"),
    ] {
        assert!(site.sql(&format!("{INSERT} VALUES ({values})")).unwrap_err().contains(limit));
    }
}
