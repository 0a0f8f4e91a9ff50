//! The dashboard with a keyboard: where the focus stays, and what a search finds.

use flock_browser::Browser;

use crate::client::{is_installed, poll};
use crate::common::Counter;
use crate::fixtures::{flock_with, ground, start_browser};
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
    let browser = start_browser("focus");
    let mut flock = flock_with(2, 0).await;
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
    let browser = start_browser("pages");
    let flock = flock_with(1, 160).await;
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

#[tokio::test]
async fn spaces_around_a_name_are_ignored() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("spaces");
    let flock = flock_with(1, 3).await;
    flock.nest(0).start::<Counter>("big cart", 0).await.unwrap();
    visit(&browser, flock.nest(0));
    browser.press("/ big cart ");
    poll(|| browser.text("#found [role=status]"), |count| count == "1 bird");
    browser.wait_for("#found td", "big cart");

    ground(flock.nest(0), "big cart").await;
    browser.click("nav [href='#events']");
    browser.wait_for("#event-list", "big cart is grounded");
    browser.press("\t\t  big cart  ");
    assert_eq!(browser.evaluate("document.activeElement.value"), "  big cart  ");
    browser.wait_for("#event-list", "big cart is grounded");
}
