//! The inbox and logs, on the live page and in the metrics.

use flock_actix::Flock;
use flock_actix::testing::MemoryStore;
use serde_json::json;

use crate::client::{is_installed, poll};
use crate::fixtures::{start_browser, watched};
use crate::metrics::value;
use crate::page::{DESKTOP, visit};
use crate::wallets::{book_all, items, wallets};

/// Of three rows for wallet 1, the first is delivered, and the second fails.
async fn with_a_failing_row() -> Flock {
    let store = MemoryStore::new();
    let nest = wallets(watched(Flock::builder("shop")).store(store.clone())).local().await.unwrap();
    book_all(&nest, 1, 0..1200).await;
    for args in [r#"{"cents": 1}"#, r#"{"<b>cents</b>": 2}"#, r#"{"cents": 3}"#] {
        store.insert_into_inbox("shop", "wallet-1", "book", args).commit();
    }
    nest
}

#[tokio::test]
async fn the_metrics_count_the_rows_of_the_inbox() {
    let nest = with_a_failing_row().await;
    poll(|| value(&nest, "flock_inbox_rows failing"), |count| *count == 1.0);
    assert_eq!(value(&nest, "flock_inbox_rows"), 2.0);
    assert_eq!(value(&nest, "flock_inbox_rows_delivered_total"), 1.0);
    assert!(value(&nest, "flock_oldest_inbox_row_seconds") > 0.0);
}

#[tokio::test]
async fn an_operator_drops_a_row_and_reads_the_log_of_its_bird() {
    if !is_installed("chromedriver") {
        return;
    }
    let nest = with_a_failing_row().await;
    let browser = start_browser("inbox");
    browser.emulate(DESKTOP, "light");
    visit(&browser, &nest);
    browser.click("nav [href='#failing']");
    browser.wait_for("#failing-view", "unknown field `<b>cents</b>`");
    browser.screenshot("failing");
    browser.click("#failing-view td a");
    browser.wait_for("#bird-view", "Log ledger: 1,201 items");
    browser.screenshot("log");

    browser.click("nav [href='#failing']");
    browser.click("[aria-label='Drop inbox row book of wallet-1']");
    browser.post("alert/accept", &json!({}));
    poll(|| value(&nest, "flock_inbox_rows_delivered_total"), |count| *count == 2.0);
    assert_eq!(items(&nest, 1).await[1200..], [1, 3]);
}
