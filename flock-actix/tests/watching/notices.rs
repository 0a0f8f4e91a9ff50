//! What the dashboard says of its actions, of its connection, and of its token.

use flock_actix::Flock;
use flock_browser::{Balancer, Browser};
use serde_json::{Value, json};

use crate::client::{TOKEN, api, is_installed, poll, url};
use crate::common::lone;
use crate::fixtures::{flock_with, start_browser, watched};
use crate::page::{DESKTOP, PHONE, act, visit};

fn visit_through_balancer(browser: &Browser, nest: &Flock) -> Balancer {
    let balancer = Balancer::start();
    balancer.lead_to(Some(&url(nest, "")));
    let address = balancer.url.replace("//", &format!("//operator:{TOKEN}@"));
    browser.post("url", &json!({ "url": address }));
    browser.wait_for("#nests", "up");
    balancer
}

/// Scrolls down to the nests, and checks that the message with this text is still in sight.
#[track_caller]
fn assert_stays_in_sight(browser: &Browser, text: &str) {
    browser.wait_for("main", text);
    browser.evaluate("document.querySelector('#nests').scrollIntoView()");
    let message =
        format!("[...document.querySelectorAll('p')].find(it => it.innerText.includes({text:?}))");
    let place = browser.evaluate(&format!("{message}.getBoundingClientRect().toJSON()"));
    let screen = 0.0..=f64::from(PHONE.1);
    let is_on_screen = |edge| screen.contains(&place[edge].as_f64().unwrap());
    assert!(["top", "bottom"].into_iter().all(is_on_screen), "{place}");
}

fn colour_of_notice(browser: &Browser) -> Value {
    browser.evaluate("getComputedStyle(document.querySelector('#notice p')).color")
}

#[tokio::test]
async fn a_refusal_stays_in_sight_on_a_phone_until_it_is_closed() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("refusal");
    let flock = flock_with(1, 0).await;
    browser.emulate(PHONE, "light");
    visit(&browser, flock.nest(0));
    act(&browser, "Drain nest-0");
    assert_stays_in_sight(&browser, "no other nest could take the birds");
    browser.screenshot("phone");
    browser.click("#notice button");
    assert_eq!(browser.text("#notice"), "");
}

#[tokio::test]
async fn a_refusal_differs_from_a_success_in_words_and_colour() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("outcomes");
    let flock = flock_with(2, 0).await;
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(0));
    act(&browser, "Drain nest-0");
    browser.wait_for("#notice", "✓ Drain nest-0: done");
    browser.wait_for("#nests", "Undrain");
    browser.screenshot("done");
    let success = colour_of_notice(&browser);
    act(&browser, "Drain nest-1");
    browser.wait_for("#notice", "✕ Drain nest-1 was refused: no other nest");
    browser.screenshot("refused");
    assert_ne!(colour_of_notice(&browser), success);
}

#[tokio::test]
async fn without_a_connection_the_banner_stays_in_sight_and_no_nest_reads_up() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("offline");
    let flock = flock_with(2, 0).await;
    browser.emulate(PHONE, "light");
    let balancer = visit_through_balancer(&browser, flock.nest(0));
    balancer.cut();
    assert_stays_in_sight(&browser, "no connection");
    browser.screenshot("phone");
    assert_eq!(browser.text("#nests").matches("unknown").count(), 2);
    browser.wait_for("#totals", "? of 2");

    balancer.lead_to(Some(&url(flock.nest(0), "")));
    browser.wait_for("#totals", "2 of 2");
    poll(|| browser.text("#connection"), String::is_empty);
}

#[tokio::test]
async fn a_drain_whose_reply_is_lost_may_have_taken_effect() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("lost-reply");
    let flock = flock_with(2, 0).await;
    let balancer = visit_through_balancer(&browser, flock.nest(0));
    browser.click("[aria-label='Drain nest-0']");
    balancer.lose_replies();
    browser.post("alert/accept", &json!({}));
    poll(|| api(flock.nest(0), "nests"), |nests| nests[0]["weight"] == 0);
    balancer.cut();
    browser.wait_for("#notice", "Drain nest-0 may have taken effect (no reply)");
    browser.screenshot("unknown");
}

#[tokio::test]
async fn a_changed_token_is_no_lost_connection() {
    if !is_installed("chromedriver") {
        return;
    }
    let start = |token| watched(Flock::builder("test")).http_token(token).local();
    let old = start(TOKEN).await.unwrap();
    let new = start("fedcba9876543210").await.unwrap();
    let browser = start_browser("token");
    let balancer = visit_through_balancer(&browser, &old);
    balancer.cut();
    balancer.lead_to(Some(&url(&new, "")));
    browser.wait_for("main", "local: the token has changed. Reload the page");
    browser.screenshot("changed");
}

#[tokio::test]
async fn only_a_read_only_page_says_how_to_get_the_actions() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("read-only");
    let flock = flock_with(1, 0).await;
    let open = lone("test").http("127.0.0.1:0").local().await.unwrap();
    browser.emulate(DESKTOP, "light");
    visit(&browser, &open);
    browser.wait_for("main", "start the nest with a token: Builder::http_token, or FLOCK_TOKEN");
    browser.screenshot("hint");
    visit(&browser, flock.nest(0));
    assert!(!browser.text("main").contains("FLOCK_TOKEN"));
}
