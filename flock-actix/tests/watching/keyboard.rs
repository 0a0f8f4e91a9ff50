//! The dashboard with a keyboard: where the focus stays, and what a search finds.

use flock_browser::Browser;

use crate::client::{is_installed, poll};
use crate::fixtures::{flock_with, start_browser};
use crate::page::{act, visit};

/// Waits until the button with this label has the focus.
#[track_caller]
fn wait_for_focus(browser: &Browser, label: &str) {
    poll(|| browser.evaluate("document.activeElement.ariaLabel"), |focused| *focused == label);
}

#[tokio::test]
async fn the_focus_stays_with_its_nest_when_another_joins() {
    if !is_installed("chromedriver") {
        return;
    }
    let (browser, mut flock) = (start_browser("focus"), flock_with(2, 0).await);
    visit(&browser, flock.nest(1));
    act(&browser, "Drain nest-1");
    wait_for_focus(&browser, "Undrain nest-1");
    flock.start_nest("nest-00").await;
    browser.wait_for("#nests tr:nth-child(2):has(button)", "nest-00");
    wait_for_focus(&browser, "Undrain nest-1");
}

#[tokio::test]
async fn enter_on_next_page_goes_through_all_pages() {
    if !is_installed("chromedriver") {
        return;
    }
    let (browser, flock) = (start_browser("pages"), flock_with(1, 160).await);
    visit(&browser, flock.nest(0));
    browser.click("nav [href='#birds']");
    browser.click("#found .heading a");
    for first in ["user-0050", "user-0100"] {
        browser.wait_for("#found td", first);
        browser.press("\n");
    }
    browser.wait_for("#found td", "user-0150");
    assert_eq!(browser.text("a:focus"), "", "one more Enter must not lead to the first page");
}
