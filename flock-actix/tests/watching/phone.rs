//! The dashboard's tables at the width of a phone.

use flock_actix::testing::TestFlock;
use serde_json::json;

use crate::client::is_installed;
use crate::fixtures::start_browser;
use crate::page::{PHONE, visit};
use crate::shop::{Cart, Put, shop};

/// Lists the visible figures that lack their label, and don't stand under their heading alone.
const MISPLACED: &str = "[...document.querySelectorAll('.species td.number')].filter(cell => {
    if (!cell.checkVisibility() || !cell.innerText) return false;
    const { label } = cell.dataset;
    if (getComputedStyle(cell, '::before').content.includes(label)) return false;
    const right = it => Math.round(it.getBoundingClientRect().right);
    const headings = [...cell.closest('table').querySelectorAll('th.number')];
    return headings.filter(it => right(it) === right(cell)).map(it => it.innerText).join() !== label;
}).map(cell => cell.dataset.label)";

#[tokio::test]
async fn each_figure_of_a_species_stands_under_its_own_heading() {
    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("phone");
    let flock = TestFlock::with(1, shop).await;
    flock.nest(0).by_id::<Cart>(1).unwrap().send(Put("eggs".into())).await.unwrap();
    browser.emulate(PHONE, "light");
    visit(&browser, flock.nest(0));
    for (view, table) in [("overview", "#species"), ("species", "#all-species")] {
        browser.click(&format!("nav [href='#{view}']"));
        browser.wait_for(table, "Put");
        browser.screenshot(view);
        assert_eq!(browser.evaluate(MISPLACED), json!([]), "{view}");
    }
}
