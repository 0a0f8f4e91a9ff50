//! The chat goes on with a store from before it had a log.

use flock_browser::is_installed;
use harness::Core;
use serde_json::json;

use crate::nests::Nests;
use crate::visitor::Visitor;

/// Never change this fixture: users have such files.
///
/// The example's code of version 0.1.3 has written it, with a later library. Version 0.1.2 stores the same
/// types. The lobby has 100 lines by Ada, which is the most that a room kept. `tests/compatibility/released-api` opens
/// files that the released libraries have written.
const STORE: &[u8] = include_bytes!("../fixtures/lines-in-the-state.db");

#[test]
fn the_lines_of_an_old_store_are_all_there_once() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let texts: Vec<_> = (1..=100).map(|number| format!("Grüße 🐦 {number}")).collect();
    let mut lines: Vec<_> = texts.iter().map(|text| ("Ada", text.as_str())).collect();
    let mut nests = Nests::on_store(STORE);
    let bob = Visitor::at(nests.url("nest-1"), "chat-released");
    bob.enter("Bob");
    bob.sees(&lines[36..]);
    bob.pages_back_to(100);
    bob.sees(&lines);

    bob.paste("Hello again.");
    lines.push(("Bob", "Hello again."));
    bob.sees(&lines);

    // The room hatches again, and must not move its lines a second time.
    nests.kill("nest-1");
    nests.start("nest-1");
    bob.balancer.lead_to(Some(nests.url("nest-1")));
    bob.open("?room=lobby&name=Bob");
    bob.sees(&lines[37..]);
    bob.browser.evaluate("document.getElementById('older').scrollIntoView()");
    bob.browser.screenshot("older");
    bob.pages_back_to(101);
    bob.sees(&lines);
    assert_eq!(bob.all("#older", "it.hidden"), json!([true]));
}
