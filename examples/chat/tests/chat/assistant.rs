//! The assistant streams its answers to all browsers of a room, within its limits.

use flock_browser::{is_installed, poll};
use serde_json::json;

use crate::nests::Nests;
use crate::visitor::Visitor;

const FIRST_SENTENCE: &str = "I am only a mock model. ";
const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// The mock repeats the question. With these words, the answer takes about 20 s, and reaches its limit.
fn long_question() -> String {
    let words: Vec<_> = (1..=250).map(|number| number.to_string()).collect();
    format!("{MARKUP} {}", words.join(" "))
}

#[test]
fn an_answer_reaches_a_late_browser_and_outlives_the_nest_of_its_room() {
    if !is_installed("chromedriver") {
        return;
    }
    let mut nests = Nests::of(&["nest-1", "nest-2", "nest-3"]);
    let ada = Visitor::at(nests.url("nest-1"), "chat-assistant-ada");
    let bob = Visitor::at(nests.url("nest-3"), "chat-assistant-bob");
    ada.enter("Ada");
    ada.browser.wait_for("#status", "The room is on nest-2");
    let question = format!("@assistant {}", long_question());
    ada.paste(&question);
    ada.browser.wait_for("#drafts", MARKUP);
    record_drafts(&ada);

    bob.enter("Bob");
    record_drafts(&bob);
    poll(|| recorded_drafts(&bob).len(), |count| *count >= 3);
    nests.kill("nest-2");
    poll(|| bob.nest_of_room(), |nest| nest != "nest-2");
    // One wait for the whole answer would come close to the time limit of a wait.
    bob.browser.wait_for("main .answer", " 100 ");
    let answer = poll(|| ada.texts("#lines"), |lines| lines.len() == 2).remove(1);

    let whole = format!("{FIRST_SENTENCE}You have asked: “{}” I can't tell, but", long_question());
    assert!(answer.starts_with(&whole), "{answer}");
    assert!((990..=1000).contains(&answer.chars().count()), "{answer}");
    for visitor in [&ada, &bob] {
        visitor.sees(&[("Ada", &question), ("Assistant", &answer)]);
        assert_eq!(visitor.texts("#drafts"), [""; 0]);
        let drafts = recorded_drafts(visitor);
        for draft in &drafts {
            assert!(answer.starts_with(draft), "a token is missing or repeated: {draft}");
            assert!(draft.starts_with(FIRST_SENTENCE), "the checkpoint is lost: {draft}");
        }
        assert!(drafts.iter().any(|it| it == FIRST_SENTENCE), "the kill came too late");
    }
}

#[test]
fn a_room_gets_one_answer_at_a_time_and_has_three_open_questions() {
    if !is_installed("chromedriver") {
        return;
    }
    let nests = Nests::of(&["nest-1"]);
    let ada = Visitor::at(nests.url("nest-1"), "chat-assistant-room");
    ada.enter("Ada");
    ada.say("@assistant Is the release ready?");
    poll(|| ada.texts("#lines"), |lines| lines.len() == 2);
    ada.paste(&format!("@assistant {}", long_question()));
    for question in ["@assistant Second?", "@assistant Third?", "@assistant Fourth?"] {
        ada.paste(question);
    }
    ada.browser.wait_for("#problem", "The assistant is busy");
    ada.browser.wait_for("#drafts", " 10 ");
    assert_eq!(
        ada.all("#drafts time", "it.textContent"),
        json!(["writing…", "waiting…", "waiting…"])
    );
    assert_eq!(ada.texts("#lines")[3..], ["@assistant Second?", "@assistant Third?"]);
    for (name, size) in [("wide", (1000, 900)), ("narrow", (360, 700))] {
        ada.browser.emulate(size, "light");
        ada.browser.screenshot(name);
    }
}

#[test]
fn the_flock_writes_four_answers_at_a_time() {
    if !is_installed("chromedriver") {
        return;
    }
    let nests = Nests::of(&["nest-1", "nest-2"]);
    let visitor = Visitor::at(nests.url("nest-1"), "chat-assistant-flock");
    // Asks in five rooms, and counts the tokens of each.
    let script = "
        window.tokens = [0, 0, 0, 0, 0];
        for (const room of tokens.keys()) {
            const socket = new WebSocket(`ws://${location.host}/socket?room=${room}&name=Ada`);
            socket.onmessage = ({ data }) => {
                const { start, failed, event } = JSON.parse(data);
                if (start || failed) socket.send(JSON.stringify({ id: '1', text: arguments[0] }));
                if (event?.kind === 'token') tokens[room]++;
            };
        }";
    let question = format!("@assistant {}", long_question());
    visitor.browser.post("execute/sync", &json!({ "script": script, "args": [question] }));
    let rooms_with = |tokens: u32| {
        let rooms = format!("tokens.filter(it => it >= {tokens}).length");
        visitor.browser.evaluate(&rooms).as_u64().unwrap()
    };
    poll(|| rooms_with(40), |rooms| *rooms >= 4);
    assert_eq!(rooms_with(1), 4);
    poll(|| rooms_with(1), |rooms| *rooms == 5);
}

/// Records each text that the page shows as an unfinished answer from now on.
fn record_drafts(visitor: &Visitor) {
    visitor.browser.evaluate(
        "(window.shown = [], new MutationObserver(() => shown.push(
            ...[...document.querySelectorAll('#drafts .text')].map(it => it.textContent)
        )).observe(document.getElementById('drafts'), { childList: true, subtree: true }))",
    );
}

fn recorded_drafts(visitor: &Visitor) -> Vec<String> {
    serde_json::from_value(visitor.browser.evaluate("shown")).unwrap()
}
