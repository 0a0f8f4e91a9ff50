//! Input that the page itself never sends, and the limits of a room.

use flock_browser::{fetch, is_installed, poll};
use harness::Core;
use serde_json::{Value, json};

use crate::nests::Nests;
use crate::visitor::Visitor;

/// The close code of a server that can't follow the room.
const TRY_AGAIN_LATER: u16 = 1013;

#[test]
fn a_page_of_another_site_gets_no_socket() {
    let nests = Nests::of(&["nest-1"]);
    let url = nests.url("nest-1");
    let status =
        |origin| fetch(&format!("{url}/socket?room=a&name=b"), &[("origin", origin)], "").0;
    assert_eq!(status("http://elsewhere.test"), 403);
    assert_eq!(status(url), 400, "the request is admitted, but isn't a WebSocket handshake");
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
fn a_room_refuses_bad_input_ignores_repeats_and_pages_through_its_lines() {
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
    let line = |id: &str, text: &str| json!({ "id": id, "text": text }).to_string();
    for (frame, answer) in [
        ("no JSON".into(), json!(1008)),
        (line("1", &"a".repeat(20_000)), json!(1008)),
        (line("1", &"a".repeat(1001)), json!("refused")),
        (line("1", " "), json!("refused")),
        (line(&"1".repeat(33), "a"), json!("refused")),
        (line("1", "once"), json!("stored")),
        (line("1", "once"), json!("stored")),
        (line("2", "next"), json!("stored")),
    ] {
        assert_eq!(answer_to(&visitor, &frame), answer, "{frame:.50}");
    }
    visitor.sees(&[("Bob", "once"), ("Bob", "next")]);

    // The largest lines there are must fit into a snapshot and into a page.
    let largest = "🐦".repeat(1000);
    for id in 3..103 {
        assert_eq!(answer_to(&visitor, &line(&id.to_string(), &largest)), "stored", "line {id}");
    }
    visitor.open("?room=lobby&name=Ada");
    visitor.browser.wait_for("#status", "The room is on");
    let mut lines = vec![("Bob", largest.as_str()); 100];
    visitor.sees(&lines[..64]);
    visitor.pages_back_to(102);
    lines.splice(..0, [("Bob", "once"), ("Bob", "next")]);
    visitor.sees(&lines);
}

/// Sends a frame as Bob to the old route, and returns the type of the answer, or the close code. Retries, as the
/// page does, while the server reports a temporary failure such as a stalled disk.
fn answer_to(visitor: &Visitor, frame: &str) -> Value {
    let script = "
        const [frame, done] = arguments;
        if (window.bob?.readyState === WebSocket.OPEN) bob.send(frame);
        else window.bob = new WebSocket(`ws://${location.host}/socket?room=lobby&name=Bob`);
        bob.onopen = () => bob.send(frame);
        bob.onclose = ({ code }) => done(code);
        bob.onmessage = ({ data }) => {
            const [type] = Object.keys(JSON.parse(data));
            if (['stored', 'refused', 'failed'].includes(type)) done(type);
        };";
    let command = json!({ "script": script, "args": [frame] });
    let is_final = |answer: &Value| answer != "failed" && answer != TRY_AGAIN_LATER;
    poll(|| visitor.browser.post("execute/async", &command), is_final)
}
