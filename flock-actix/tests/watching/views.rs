//! Views and sleeping birds, on the live page and in the metrics.

use std::time::Duration;

use flock_actix::testing::MemoryStore;
use flock_actix::{Builder, Flock};
use serde_json::json;

use crate::client::{fetch, is_installed, poll, url};
use crate::fixtures::{start_browser, watched};
use crate::orders::{Order, all_views, copy_order, place};
use crate::page::{DESKTOP, visit};

const PHONE: (u32, u32) = (390, 844);

/// Stores this many orders, and returns the next nest. The view `orders` fails for order 1.
async fn with_sleepers(store: &MemoryStore, orders: u32) -> Builder {
    let builder = || watched(Flock::builder("shop")).store(store.clone()).species::<Order>();
    let nest = builder().local().await.unwrap();
    place(&nest, 0, "ada", 1).await;
    place(&nest, 1, "poison", 1).await;
    nest.leave().await.unwrap();
    copy_order(store.clone(), 2..orders).await;
    all_views(builder())
}

#[tokio::test]
async fn the_metrics_name_the_view_that_is_incomplete_and_needs_attention() {
    let nest = with_sleepers(&MemoryStore::new(), 3).await.local().await.unwrap();
    for metric in ["missing_birds", "problems"] {
        for (view, value) in [("orders", 1), ("lines", 0)] {
            let line = format!("flock_view_{metric}{{view=\"{view}\"}} {value}\n");
            poll(
                || fetch(&url(&nest, "/metrics"), &[], "").1.contains(&line),
                |is_shown| *is_shown,
            );
        }
    }
}

#[tokio::test]
async fn an_operator_watches_a_fill_removes_a_view_and_finds_a_sleeping_bird() {
    if !is_installed("chromedriver") {
        return;
    }
    let (browser, store) = (start_browser("views"), MemoryStore::new());
    let nest = with_sleepers(&store, 3000).await;
    store.set_delay(Duration::from_millis(30));
    let nest = nest.local().await.unwrap();
    let look = |name: &str| {
        browser.emulate(PHONE, "dark");
        browser.screenshot(&format!("{name}-phone"));
        browser.emulate(DESKTOP, "light");
        browser.screenshot(name);
    };
    visit(&browser, &nest);
    browser.click("nav [href='#views']");
    browser.wait_for("#views-view", "of 3,000");
    browser.wait_for("#views-view", "poison");
    look("filling");
    store.set_delay(Duration::ZERO);
    browser.wait_for("#views-view", "complete");
    browser.click("[aria-label='Remove view tags']");
    assert!(browser.question().contains("A nest still has it"));
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#notice", "Remove view tags: done");

    browser.click("nav [href='#overview']");
    browser.wait_for("#totals", "3,000");
    look("asleep");
    browser.click("#totals a[href*=asleep]");
    browser.wait_for("#found", "3,000 birds");
    look("sleepers");
    // So slow that the search takes two requests.
    store.set_delay(Duration::from_millis(1100));
    browser.evaluate("location.hash = 'birds?name=R-999'");
    browser.wait_for("#found", "order-999");
    assert_eq!(browser.text("#found [role=status]"), "1 bird");
    assert_eq!(nest.count().await, 0);
}
