//! Runs `examples/existing-database`: birds beside tables, and wallets that move out of a table and back.
//!
//! `shop` has the guide's steps, `birds` its Rust, and `old_tables` the client of its `hatch`. The tests here
//! follow the money. Those in `dependents` follow the views, keys, grants and policies on the tables.

mod birds;
mod dependents;
mod old_tables;
mod shop;

use std::cell::Cell;
use std::time::Duration;

use flock_actix::Flock;
use harness::PATIENCE;

use self::birds::{Wallet, WalletCalls as _};
use self::shop::*;
use crate::postgres::hold;
use crate::site::Site;
use crate::waiting::wait_until;

/// A wallet's balance, the sum of its lines and their number, as readers see them.
fn account(site: &Site, id: i64) -> String {
    let sql = format!(
        "SELECT (SELECT cents FROM wallets WHERE id = {id}), sum(cents), count(*) FROM ledger WHERE wallet = {id}"
    );
    site.sql(&sql).unwrap()
}

/// How an old writer books 500 cents to wallet 7, unless it has done so before.
const OLD_PAYMENT: &str = "
    INSERT INTO ledger VALUES (7, 2, 500, 'paid in') ON CONFLICT DO NOTHING;
    UPDATE wallets SET cents = (SELECT sum(cents) FROM ledger WHERE wallet = 7) WHERE id = 7";

fn opening(id: i64) -> String {
    format!(
        "INSERT INTO wallets VALUES ({id}, 30); INSERT INTO ledger VALUES ({id}, 1, 30, 'opened')"
    )
}

on!(postgres, sqlite, sqlite3: a_repeated_payment_calls_a_bird_beside_the_tables_once);
async fn a_repeated_payment_calls_a_bird_beside_the_tables_once(site: &Site) {
    let _nest = deploy(site).await;
    for _ in 0..3 {
        site.sql(guide(if is_postgres(site) { "WITH booked" } else { "BEGIN IMMEDIATE" })).unwrap();
    }
    until_delivered(site).await;
    assert_eq!(site.sql(guide("SELECT id, cents, points")).unwrap(), "7|600|5");
}

on!(postgres, sqlite: a_payment_that_is_sent_three_times_counts_once);
async fn a_payment_that_is_sent_three_times_counts_once(site: &Site) {
    let _nest = deploy(site).await;
    call_early(site, 7).await;
    for _ in 0..3 {
        site.sql(OLD_PAYMENT).unwrap();
    }
    replace_tables(site).unwrap();
    finish(site).await;
    assert_eq!(account(site, 7), "1100|1100|3", "the opening, the early call and the payment");

    for number in [2, 3, 3, 3] {
        credit(site, 7, number);
    }
    until_delivered(site).await;
    assert_eq!(account(site, 7), "1600|1600|4", "only number 3 is new");
}

on!(postgres, sqlite: a_corrected_line_arrives);
async fn a_corrected_line_arrives(site: &Site) {
    change_the_payment(site, "UPDATE ledger SET cents = 50", 450).await;
    assert_eq!(account(site, 7), "650|650|3");
}

on!(postgres, sqlite: a_deleted_line_stays_away);
async fn a_deleted_line_stays_away(site: &Site) {
    change_the_payment(site, "DELETE FROM ledger", 500).await;
    assert_eq!(account(site, 7), "600|600|2");
}

async fn change_the_payment(site: &Site, change: &str, less: i64) {
    let _nest = deploy(site).await;
    call_early(site, 7).await;
    site.sql(OLD_PAYMENT).unwrap();
    let change = format!("{change} WHERE wallet = 7 AND number = 2");
    site.sql(&format!("{change}; UPDATE wallets SET cents = cents - {less} WHERE id = 7")).unwrap();
    replace_tables(site).unwrap();
    finish(site).await;
}

on!(postgres, sqlite: a_row_that_is_created_after_a_call_of_its_bird_arrives);
async fn a_row_that_is_created_after_a_call_of_its_bird_arrives(site: &Site) {
    let _nest = deploy(site).await;
    call_early(site, 50).await;
    site.sql(&opening(50)).unwrap();
    replace_tables(site).unwrap();
    finish(site).await;
    assert_eq!(account(site, 50), "530|530|2");
}

on!(postgres, sqlite, sqlite3: a_wallet_that_is_opened_late_is_kept_or_refused);
async fn a_wallet_that_is_opened_late_is_kept_or_refused(site: &Site) {
    let _nest = deploy(site).await;
    site.sql("INSERT INTO wallets VALUES (50, 0)").unwrap();
    replace_tables(site).unwrap();
    move_the_rest(site).await;
    let late = site.sql(&opening(51));
    credit(site, 52, 1);
    until_delivered(site).await;
    delete_old_rows(site);
    let opened = site.sql("SELECT id, cents FROM wallets WHERE id >= 50 ORDER BY id").unwrap();
    assert_eq!(opened, "50|0\n52|500");
    assert!(late.is_err(), "wallet 51 was accepted, and is gone");
}

on!(postgres, sqlite, sqlite3: readers_see_the_same_rows_at_each_step_and_writers_fail);
async fn readers_see_the_same_rows_at_each_step_and_writers_fail(site: &Site) {
    let nest = deploy(site).await;
    site.sql(OLD_PAYMENT).unwrap();
    let rows = || {
        let lines = site.sql("SELECT * FROM ledger ORDER BY wallet, number").unwrap();
        site.sql("SELECT * FROM wallets ORDER BY id").unwrap() + &lines
    };
    let before = rows();
    replace_tables(site).unwrap();
    for write in [
        "INSERT INTO wallets VALUES (50, 1)",
        "UPDATE wallets SET cents = 1",
        "DELETE FROM wallets",
        "INSERT INTO ledger VALUES (7, 3, 1, '')",
        "UPDATE ledger SET cents = 1",
        "DELETE FROM ledger",
    ] {
        assert!(site.sql(write).unwrap_err().contains("view"), "{write}");
    }
    assert_eq!(rows(), before);

    nest.by_id::<Wallet>(7).unwrap().take_over().deadline(PATIENCE).await.unwrap();
    site.until_sql("SELECT id FROM shop_balances", "7").await;
    assert_eq!(rows(), before);
    site.sql(guide("DELETE FROM old_ledger")).unwrap();
    assert_eq!(rows(), before);
    finish(site).await;
    assert_eq!(rows(), before);
}

on!(postgres, repeatable_read: a_write_under_way_arrives_and_one_behind_the_lock_fails);
async fn a_write_under_way_arrives_and_one_behind_the_lock_fails(site: &Site) {
    let _nest = deploy(site).await;
    let early = hold(site, OLD_PAYMENT).await;
    assert!(replace_tables(site).unwrap_err().contains("lock timeout"));

    let admin = hold(site, "COMMIT").await;
    let late = hold(site, "COMMIT").await;
    let patient = replacement(site).replace("'2s'", "0");
    let until_waiting = async |sessions| {
        site.until_sql("SELECT count(*) FROM pg_locks WHERE NOT granted", sessions).await;
    };
    let (replaced, refused, ()) = tokio::join!(
        admin.batch_execute(&patient),
        async {
            until_waiting("1").await;
            late.batch_execute(&opening(50)).await
        },
        async {
            until_waiting("2").await;
            early.batch_execute("COMMIT").await.unwrap();
        }
    );
    replaced.unwrap();
    assert!(format!("{:?}", refused.unwrap_err()).contains("cannot insert into view"));
    finish(site).await;
    assert_eq!(account(site, 7), "600|600|2");
}

on!(postgres, sqlite: a_bird_from_before_the_takeover_stops_it);
async fn a_bird_from_before_the_takeover_stops_it(site: &Site) {
    let nest = deploy(site).await;
    // With these, a bird starts empty, as in a build without the guide's `hatch`.
    site.sql(
        "CREATE TABLE old_wallets AS SELECT * FROM wallets LIMIT 0;
         CREATE TABLE old_ledger AS SELECT * FROM ledger LIMIT 0",
    )
    .unwrap();
    if is_postgres(site) {
        site.sql("GRANT SELECT ON old_wallets, old_ledger TO shop").unwrap();
    }
    give(&nest, 7, 2).await;
    site.sql("DROP TABLE old_wallets; DROP TABLE old_ledger").unwrap();
    assert!(replace_tables(site).unwrap_err().contains("have birds already"));
}

on!(postgres, sqlite: a_wallet_with_too_many_lines_is_found_and_can_move_later);
async fn a_wallet_with_too_many_lines_is_found_and_can_move_later(site: &Site) {
    let _nest = deploy(site).await;
    let add_lines_and_find_wallet = |last: u32, why: &str| {
        site.sql(&format!(
            "DELETE FROM ledger WHERE number > 1;
             WITH RECURSIVE numbers (n) AS (SELECT 2 UNION ALL SELECT n + 1 FROM numbers WHERE n < {last})
             INSERT INTO ledger SELECT 7, n, 0, '{why}' FROM numbers"
        ))
        .unwrap();
        assert_eq!(site.sql(guide("SELECT wallet FROM ledger")).unwrap(), "7");
    };
    add_lines_and_find_wallet(50_001, "");
    // The rest of the test exceeds the limit of 16 MiB instead. On a busy machine, a hatch with 50,001 lines would
    // outlast several retries of its call.
    add_lines_and_find_wallet(1_100, &"x".repeat(16 << 10));
    replace_tables(site).unwrap();
    call_early(site, 7).await;
    site.sql(guide("DELETE FROM old_ledger")).unwrap();
    assert_eq!(account(site, 7), "100|100|1100");

    site.sql("DELETE FROM old_ledger WHERE number > 1").unwrap();
    finish(site).await;
    assert_eq!(account(site, 7), "600|600|2");
}

on!(postgres, sqlite: a_table_moves_under_load_and_its_sum_is_always_right);
async fn a_table_moves_under_load_and_its_sum_is_always_right(site: &Site) {
    let nest = deploy(site).await;
    replace_tables(site).unwrap();
    let is_over = Cell::new(false);
    let payments = async {
        let pay = async |n: i64| {
            let wallet = nest.by_id::<Wallet>(n % 20).unwrap();
            wallet.pay((n * 7 + 1) % 30, 3).deadline(PATIENCE).await.unwrap().unwrap();
        };
        for first in (0..120).step_by(10) {
            futures_util::future::join_all((first..first + 10).map(pay)).await;
        }
        finish(site).await;
        is_over.set(true);
    };
    let sums = wait_until("all wallets have moved", async || {
        assert_eq!(site.sql(guide("SELECT (SELECT sum")).unwrap(), "4000");
        is_over.get()
    });
    tokio::join!(payments, sums);

    site.until_sql("SELECT count(*), sum(cents) FROM ledger", "280|4000").await;
    nest.leave().await.unwrap();
    site.sql(guide("CREATE TABLE my_wallets")).unwrap();
    assert_eq!(site.sql("SELECT count(*), sum(cents) FROM my_wallets").unwrap(), "40|4000");
}

async fn give(nest: &Flock, id: i64, number: i64) {
    let wallet = nest.by_id::<Wallet>(id).unwrap();
    wallet.credit(number, 1, "gift".into()).deadline(PATIENCE).await.unwrap();
}

on!(postgres, sqlite: a_row_is_taken_over_once);
async fn a_row_is_taken_over_once(site: &Site) {
    let nest = deploy(site).await;
    replace_tables(site).unwrap();
    // The first `hatch` of wallet 0 writes its balance, and then fails.
    site.sql("ALTER TABLE old_ledger RENAME TO away").unwrap();
    let wallet = nest.by_id::<Wallet>(0).unwrap();
    wallet.take_over().deadline(Duration::from_secs(1)).await.unwrap_err();
    nest.leave().await.unwrap();
    site.sql("ALTER TABLE away RENAME TO old_ledger").unwrap();

    let nest = start(site).await;
    for id in 0..3 {
        give(&nest, id, 2).await;
        assert_eq!(account(site, id), "101|101|2");
    }
    nest.delete("wallet-1").await.unwrap();
    nest.erase("wallet-2").deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
    // As if the markers of the deleted birds had expired.
    let store = site.source().into_store().unwrap();
    store.open().await.unwrap();
    store.expire("shop", Duration::ZERO).await.unwrap();

    let nest = start(site).await;
    for (id, expected) in [(0, "102|102|3"), (1, "1|1|1"), (2, "1|1|1")] {
        give(&nest, id, 3).await;
        assert_eq!(account(site, id), expected);
    }
}
