//! Transactions in the metrics, in the API and on the live page.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use flock_actix::transactions::Transact as _;

use crate::client::{api, is_installed, poll};
use crate::fixtures::{start_browser, watched};
use crate::metrics::value;
use crate::page::{DESKTOP, visit};
use crate::wallets::{WalletCalls as _, wallet, wallets};

async fn book(nest: &Flock, key: &str, cents: i64) -> Result<Result<i64, String>, CallError> {
    let own = wallet(nest, 1);
    own.transaction("book", key, &cents).run(async |tx| tx.call(own.book(cents)).await).await
}

async fn hold(nest: &Flock, time: Duration) {
    let own = wallet(nest, 1);
    let read = own.read_transaction().run(async |tx| {
        let cents = tx.call(own.cents()).await;
        tokio::time::sleep(time).await;
        Ok::<_, ()>(cents)
    });
    read.await.unwrap().unwrap();
}

#[tokio::test]
async fn transactions_are_counted_by_their_outcome() {
    let flock = TestFlock::with(1, |nest| wallets(watched(nest))).await;
    let nest = flock.nest(0);
    for key in ["a", "b", "c", "a", "b"] {
        book(nest, key, 1).await.unwrap().unwrap();
    }
    book(nest, "overdraft", -9).await.unwrap().unwrap_err();
    hold(nest, Duration::ZERO).await;
    let own = wallet(nest, 1);
    own.read_transaction().run(async |tx| tx.call(own.book(1)).await).await.unwrap_err();

    let outcomes = ["committed", "repeated", "undone", "read", "refused", "shed", "failed"];
    let counts =
        outcomes.map(|outcome| value(nest, &format!("flock_transactions_total {outcome}")));
    assert_eq!(counts, [3.0, 2.0, 1.0, 1.0, 1.0, 0.0, 0.0]);
    assert!(value(nest, "flock_transaction_wait_seconds_count") >= 6.0);
    assert!(!nest.metrics().await.contains("wallet-1"), "labels contain no names of birds");
}

#[tokio::test]
async fn the_waits_of_all_nests_for_a_bird_are_added_up_and_shown() {
    let browser = is_installed("chromedriver").then(|| start_browser("waits"));
    let flock = TestFlock::with(2, |nest| wallets(watched(nest))).await;
    let from = |nest| hold(flock.nest(nest), Duration::from_millis(100));
    tokio::join!(from(0), from(1), from(0), from(1));

    let seconds: f64 =
        flock.nests().map(|nest| value(nest, "flock_transaction_wait_seconds_sum")).sum();
    let birds = poll(
        || api(flock.nest(0), "cluster")["waited_for"].clone(),
        |waited_for| {
            // The list leaves out waits of less than a millisecond.
            waited_for[0]["seconds"].as_f64().is_some_and(|waited| (waited - seconds).abs() < 0.01)
        },
    );
    assert!(birds[0]["name"] == "wallet-1" && birds[1].is_null(), "{birds}");
    assert!(birds[0]["waits"].as_u64() >= Some(3), "{birds}");

    let Some(browser) = browser else { return };
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(1));
    browser.wait_for("#waits", "wallet-1");
    browser.screenshot("waits");
}
