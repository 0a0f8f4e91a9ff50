//! Input that the page itself never sends, and the limits of a room.

use flock_browser::{fetch, is_installed};
use harness::Core;
use serde_json::{Value, json};

use crate::nests::Nests;
use crate::visitor::Visitor;

#[test]
fn a_page_of_another_site_gets_no_socket() {
    let nests = Nests::of(&["nest-1"]);
    let url = nests.url("nest-1");
    let status = |origin| fetch(&format!("{url}/live?room=a&name=b"), &[("origin", origin)], "").0;
    assert_eq!([status("http://elsewhere.test"), status(url)], [403, 426]);
}

#[test]
fn a_request_for_older_lines_needs_a_name_and_a_position() {
    let nests = Nests::of(&["nest-1"]);
    let get = |query: &str| fetch(&format!("{}/history?{query}", nests.url("nest-1")), &[], "");
    assert_eq!(get("room=lobby&before=-1").0, 400);
    assert_eq!(get(&format!("room={}&before=1", "a".repeat(300))).0, 400);
    let (status, page) = get("room=nobody-was-here&before=7");
    assert_eq!(status, 200);
    assert_eq!(serde_json::from_str::<Value>(&page).unwrap()["items"], json!([]));
}

#[test]
fn a_room_refuses_bad_input_and_pages_through_its_lines() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let nests = Nests::of(&["nest-1"]);
    let visitor = Visitor::at(nests.url("nest-1"), "chat-refusals");
    for (query, why) in [
        ("?room=No/Room&name=Ada", "A room's name has"),
        (&format!("?room=lobby&name={}", "a".repeat(33)), "A name has"),
        ("?room=lobby&name=a%0Ab", "A name has"),
    ] {
        visitor.open(query);
        visitor.browser.wait_for("#status", why);
    }

    visitor.open("?room=lobby&name=__proto__");
    visitor.sees_people(&["__proto__"]);
    visitor.open("?room=lobby&name=<i>Ada</i>");
    visitor.sees_people(&["<i>Ada</i>"]);
    let line = |id: &str, text: &str| json!({ "id": id, "text": text });
    for (command, status) in [
        (json!("no line"), 400),
        (line("1", &"a".repeat(1001)), 422),
        (line("1", " "), 422),
        (line(&"1".repeat(33), "a"), 422),
        (line("1", "once"), 200),
        (line("2", "next"), 200),
    ] {
        assert_eq!(status_of(&visitor, &command), status, "{:.50}", command.to_string());
    }
    visitor.sees(&[("Bob", "once"), ("Bob", "next")]);

    // The largest lines there are must fit into a socket and into a page.
    let largest = "🐦".repeat(1000);
    for id in 3..103 {
        assert_eq!(status_of(&visitor, &line(&id.to_string(), &largest)), 200, "line {id}");
    }
    visitor.open("?room=lobby&name=Ada");
    visitor.browser.wait_for("#status", "The room is on");
    let mut lines = vec![("Bob", largest.as_str()); 100];
    visitor.sees(&lines[..64]);
    visitor.pages_back_to(102);
    lines.splice(..0, [("Bob", "once"), ("Bob", "next")]);
    visitor.sees(&lines);
}

/// Sends a command as Bob, and returns the status of its error, or else 200.
fn status_of(visitor: &Visitor, command: &Value) -> Value {
    let script = "
        const [command, done] = arguments;
        import('/flock.js')
            .then(({ connect }) => (window.bob ??= connect('/live?room=lobby&name=Bob')).send(command))
            .then(() => done(200), (error) => done(error.status));";
    visitor.browser.post("execute/async", &json!({ "script": script, "args": [command] }))
}
