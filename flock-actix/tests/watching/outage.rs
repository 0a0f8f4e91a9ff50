//! The page while a provider is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::is_installed;
use crate::fixtures::{start_browser, watched};
use crate::page::{DESKTOP, HOSTILE, visit};

#[derive(Serialize, Deserialize)]
struct Charge;

impl Job for Charge {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let pause = Duration::from_secs(if attempt.number() < 3 { 0 } else { 3600 });
        let is_up = attempt.data::<Arc<AtomicBool>>()?.load(Ordering::SeqCst);
        is_up.then_some(()).ok_or(AttemptError::retry_after(pause, format!("503 {HOSTILE}")))
    }
}

/// Its provider never answers.
#[derive(Serialize, Deserialize)]
struct Webhook {
    shop: String,
}

impl Job for Webhook {
    type Output = ();

    const POLICY: JobPolicy = JobPolicy::new().timeout(Duration::MAX).at_once_per_key(2);

    fn limit_key(&self) -> Option<String> {
        Some(self.shop.clone())
    }

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        std::future::pending().await
    }
}

#[derive(Hatch)]
struct Order(Stored<bool>);

#[species("order", id = u64, jobs(Webhook))]
impl Order {
    pub(crate) fn pay(&mut self) -> Result<String, MethodError> {
        Ok(self.0.run("charge", Charge)?)
    }

    fn notify(&mut self, shop: String) -> Result<String, MethodError> {
        Ok(self.0.run("hook", Webhook { shop })?)
    }

    fn charged(&mut self, done: Done<Charge>) {
        *self.0.write() = done.result.is_ok();
    }
}

#[tokio::test]
async fn the_page_shows_an_outage_of_a_provider_and_retries_its_jobs() {
    if !is_installed("chromedriver") {
        return;
    }
    let is_up = Arc::new(AtomicBool::new(false));
    let shared = is_up.clone();
    let flock =
        TestFlock::with(2, move |nest| watched(nest).species::<Order>().data(shared.clone()));
    let (flock, browser) = (flock.await, start_browser("outage"));
    for id in 1..=8 {
        flock.nest(0).by_id::<Order>(id).unwrap().pay().await.unwrap().unwrap();
    }
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(0));
    browser.wait_for("#banners", "work keeps failing in");
    browser.wait_for("#species", "8 with failing work");
    browser.screenshot("overview");
    browser.click("#species a[href^='#failing']");
    browser.wait_for("#failing-view", "8 order");
    browser.wait_for("#failing-view", HOSTILE);
    browser.screenshot("failing");
    browser.emulate((390, 844), "dark");
    browser.screenshot("phone");

    browser.click("[aria-label='Drop job charge of order-1']");
    assert!(browser.question().contains("its bird is told"));
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#notice", "1 changed");
    is_up.store(true, Ordering::SeqCst);
    browser.click("[aria-label='Retry all failing work']");
    browser.question();
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#notice", "7 changed");
    browser.wait_for("#failing-view", "No job, reminder, message or row of the inbox fails");
}

#[tokio::test]
async fn the_page_shows_jobs_that_hang_and_pauses_restarts_and_drops_them() {
    if !is_installed("chromedriver") {
        return;
    }
    let flock = TestFlock::with(2, |nest| watched(nest).species::<Order>()).await;
    let browser = start_browser("hanging-jobs");
    let confirm = |label: &str| {
        browser.click(&format!("[aria-label='{label}']"));
        browser.question();
        browser.post("alert/accept", &json!({}));
    };
    for id in 1..=8 {
        let shop = if id == 1 { HOSTILE } else { "acme" };
        flock.nest(0).by_id::<Order>(id).unwrap().notify(shop.into()).await.unwrap().unwrap();
    }
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(0));
    browser.click("a[href='#jobs']");
    browser.wait_for("#jobs-view", "Webhook\tacme\t2\t5");
    browser.wait_for("#jobs-view", HOSTILE);
    confirm("Pause jobs Webhook");
    browser.wait_for("#banners", "nest-0, nest-1: jobs of the type Webhook are paused");
    browser.wait_for("#jobs-view", "Resume");
    browser.screenshot("jobs");
    browser.emulate((390, 844), "dark");
    browser.screenshot("jobs-phone");

    browser.evaluate("location.hash = '#bird?name=order-1'");
    browser.wait_for("#bird-view", "running for");
    browser.screenshot("bird-phone");
    browser.emulate(DESKTOP, "light");
    browser.screenshot("bird");
    confirm("Restart job hook of order-1");
    browser.wait_for("#bird-view", "waiting for");
    confirm("Drop job hook of order-1");
    browser.wait_for("#notice", "1 changed");
}
