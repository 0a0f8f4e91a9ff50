//! The page shows the marks that change the direction of text, and doesn't obey them.

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, Stored, species};
use flock_browser::Browser;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::is_installed;
use crate::fixtures::{ground, start_browser, watched};
use crate::page::{DESKTOP, visit};

/// All that Unicode has.
const MARKS: &str = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{2066}\u{2067}\u{2068}\u{2069}\u{202e}";

#[derive(Serialize, Deserialize)]
struct Scan;

impl Job for Scan {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        let pause = std::time::Duration::from_hours(1);
        Err(AttemptError::retry_after(pause, "no file \u{202e}fdp.exe in the folder"))
    }
}

#[derive(Hatch)]
struct Upload(Stored<String>);

#[species("upload", id = String)]
impl Upload {
    pub(crate) fn scan(&mut self) {
        *self.0.write() = format!("{MARKS}שלום");
        self.0.run("scan", Scan).unwrap();
    }

    fn scanned(&mut self, _: Done<Scan>) {}
}

fn assert_has_no_mark(browser: &Browser) {
    let labels = "[...document.querySelectorAll('*')].map(it => it.title + it.ariaLabel).join()";
    let text = browser.evaluate(&format!("document.body.textContent + {labels}"));
    let text = text.as_str().unwrap();
    assert!(!text.contains(|c| MARKS.contains(c)), "{text:?}");
}

#[tokio::test]
async fn the_page_obeys_no_mark_of_direction_in_ids_errors_and_states() {
    if !is_installed("chromedriver") {
        return;
    }
    let flock = TestFlock::with(1, |nest| watched(nest).species::<Upload>()).await;
    let browser = start_browser("directions");
    let nest = flock.nest(0);
    nest.by_id::<Upload>("\u{202e}gpj.exe").unwrap().scan().await.unwrap();
    nest.start::<crate::common::Counter>("a\u{202e}nimda", 0).await.unwrap();
    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);
    ground(nest, "a\u{202e}nimda").await;
    browser.wait_for("#latest a", r"a\u{202e}nimda");

    browser.click("nav [href='#failing']");
    browser.wait_for("#failing-view", "in the folder");
    browser.screenshot("failing");
    assert_has_no_mark(&browser);
    browser.wait_for("#failing-view", r"no file \u{202e}fdp.exe");
    browser.click("#failing-view td a");
    browser.wait_for("#bird-view h2", r"upload-\u{202e}gpj.exe");
    browser.wait_for("#bird-view pre", &format!("{}שלום", MARKS.escape_unicode()));
    browser.screenshot("bird");
    assert_has_no_mark(&browser);

    // The action still gets the real name.
    browser.click("[aria-label^=Stop]");
    let question = browser.question();
    assert!(question.starts_with(r"Stop upload-\u{202e}gpj.exe?"), "{question:?}");
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#bird-view", "stopped");
    assert_has_no_mark(&browser);
}
