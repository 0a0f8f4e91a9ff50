//! The pages in a browser. The screenshots go to `target/tmp/screenshots/shop`.

use flock_browser::{Browser, is_installed, open};
use harness::Core;
use serde_json::{Value, json};
use shop::random_id;
use shop::sandbox::Sandbox;

use crate::client::Client;
use crate::nests::{ADMIN_KEY, Nests, sandbox};

const NAME: &str = "Ada <img src=x>";

#[test]
fn a_customer_buys_seats_in_two_shows_and_is_erased_while_the_books_stay() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let provider = sandbox();
    let nests = Nests::of(1, None, Some(provider.clone()));
    let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), "shop");
    let url = nests.url().unwrap();
    browser.emulate((1200, 750), "light");
    browser.post("url", &json!({ "url": url }));
    browser.wait_for("#watchers", "1 watching");

    let _watcher = open(&format!("{url}/api/shows/0/live/{}", random_id()), &[], "");
    Client::sign_up(&nests, "bob").place(&json!({ "0": [16, 17, 18] }));
    browser.wait_for("#watchers", "2 watching");
    browser.wait_for("#B5.Held:disabled", "B5");

    hold(&browser);
    pay(&browser, &provider, &url);
    let token = browser.evaluate("localStorage.token");
    browser.click("#erase");
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#sign-up", "Name");
    let erased = Client::with_token(&nests, token.as_str().unwrap());
    assert_eq!(erased.send("GET", "me", &Value::Null).0, 401);

    browser.post("url", &json!({ "url": format!("{url}/admin#{ADMIN_KEY}") }));
    browser.wait_for("#revenue tr:last-child", "€101.00");
    browser.wait_for("#orders", "B5, B6, B7");
    browser.emulate((1200, 600), "light");
    browser.screenshot("admin");
    browser.emulate((390, 700), "dark");
    browser.screenshot("admin-on-a-phone");
}

fn hold(browser: &Browser) {
    for selector in ["#show-1", "#D1:enabled", "#show-0", "#C6:enabled", "#C7"] {
        browser.click(selector);
    }
    browser.wait_for("#chosen", "€101.00");
    browser.screenshot("chosen");
    browser.evaluate("document.querySelector('[name=name]').focus()");
    browser.press(&format!("{NAME}\tada@example.com"));
    browser.click("#hold");
    browser.wait_for("#orders .badge", "Held");
    assert_eq!(browser.text("#name"), NAME);
    browser.wait_for("#C6.Held", "C6");
}

fn pay(browser: &Browser, provider: &Sandbox, url: &str) {
    browser.evaluate("document.querySelector('#orders select').value = 'declined'");
    browser.click(".pay");
    browser.wait_for("#orders .badge", "Card declined");
    browser.screenshot("declined");
    // The payment lasts until the provider may send its webhook.
    provider.send_webhooks_to(Vec::new());
    browser.evaluate("document.querySelector('#orders select').value = 'good'");
    browser.click(".pay");
    browser.wait_for("#orders .badge", "Paying");
    browser.post("refresh", &json!({})); // the page waits for the outcome again
    browser.wait_for("#orders .badge", "Paying");
    browser.screenshot("paying");
    provider.send_webhooks_to(vec![format!("{url}/api/webhook")]);
    browser.wait_for("#orders .badge", "Paid");
    browser.wait_for("#C6.Sold", "C6");
    browser.emulate((390, 900), "dark");
    browser.screenshot("paid-on-a-phone");
}
