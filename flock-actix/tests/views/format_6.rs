//! The dumps in `fixtures` have a log of format 6 with trash, and an inbox of format 1. Every later build
//! must use them.

use crate::inbox::{insert, until_booked};
use crate::site::{Site, filled};
use crate::wallets::*;

// Wallet 1 has the items 140 and 141, after a trimming whose trash is still there. One row waits for it.
on!(sqlite, sqlite3, postgres: a_dump_with_a_log_and_an_inbox_opens);
async fn a_dump_with_a_log_and_an_inbox_opens(site: &Site) {
    let store = if let Site::Sqlite(..) = site { "sqlite" } else { "postgres" };
    let dump = std::fs::read_to_string(format!("tests/views/fixtures/format-6-{store}.sql"));
    site.sql(&dump.unwrap()).unwrap();
    assert_eq!(site.sql("SELECT count(*) FROM flock_trash").unwrap(), "1");
    assert_eq!(site.sql("SELECT sum(cents) FROM shop_ledger").unwrap(), "281");
    insert(site, &[["wallet-1", "book", r#"{"cents": 8}"#]]);

    let nest = site.nest(with_view).await;
    until_booked(&nest, 1, &[140, 141, 7, 8]).await;
    assert_eq!(filled::<Entry>(&nest).await.len(), 4);
    site.until_sql("SELECT count(*) FROM flock_entries", "4").await;
}

on!(sqlite, postgres: rows_from_before_the_relation_with_ids_appear_in_it);
async fn rows_from_before_the_relation_with_ids_appear_in_it(site: &Site) {
    let store = if let Site::Sqlite(..) = site { "sqlite" } else { "postgres" };
    let dump = std::fs::read_to_string(format!("tests/views/fixtures/format-6-{store}.sql"));
    site.sql(&dump.unwrap()).unwrap();
    insert(site, &[["wallet-1", "unknown", "{}"], ["wallet-1", "book", r#"{"cents": 8}"#]]);

    let nest = site.nest(with_view).await;
    site.until_sql("SELECT method FROM flock_calls_shop ORDER BY id", "unknown\nbook").await;
    site.sql("DELETE FROM flock_calls_shop WHERE method = 'unknown'").unwrap();
    until_booked(&nest, 1, &[140, 141, 7, 8]).await;
}
