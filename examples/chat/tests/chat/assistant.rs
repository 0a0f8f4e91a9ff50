//! The assistant streams its answers to all browsers of a room, within its limits.

use flock_browser::{is_installed, poll};
use harness::{Core, reach};
use serde_json::json;

use crate::nests::Nests;
use crate::visitor::Visitor;

const FIRST_SENTENCE: &str = "I am only a mock model. ";
const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// A long answer then takes over a minute, so even a slow browser acts in the middle of it.
const SLOW_MODEL: &[(&str, &str)] = &[("CHAT_TOKEN_MS", "300")];
const FAST_MODEL: &[(&str, &str)] = &[("CHAT_TOKEN_MS", "20")];

/// The mock repeats the question. With these words, the answer has 260 tokens, and reaches its limit.
fn long_question() -> String {
    let words: Vec<_> = (1..=250).map(|number| number.to_string()).collect();
    format!("{MARKUP} {}", words.join(" "))
}

#[test]
fn an_answer_reaches_a_late_browser_and_outlives_the_nest_of_its_room() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let mut nests = Nests::of(&[]);
    for (name, model) in [("nest-1", FAST_MODEL), ("nest-2", SLOW_MODEL), ("nest-3", FAST_MODEL)] {
        nests.start_with(name, model);
    }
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
    wait_for_answer(&ada);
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
        assert!(drafts.iter().any(|draft| draft == FIRST_SENTENCE), "the kill came too late");
    }
}

#[test]
fn a_room_gets_one_answer_at_a_time_and_has_three_open_questions() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let mut nests = Nests::of(&[]);
    nests.start_with("nest-1", FAST_MODEL);
    let ada = Visitor::at(nests.url("nest-1"), "chat-assistant-room");
    ada.enter("Ada");
    ada.say("@assistant Is the release ready?");
    wait_for_answer(&ada);
    nests.kill("nest-1");
    nests.start_with("nest-1", SLOW_MODEL);
    ada.balancer.lead_to(Some(nests.url("nest-1")));
    ada.open("?room=lobby&name=Ada");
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

/// Waits until the first answer is among the lines, for as long as its draft grows.
fn wait_for_answer(visitor: &Visitor) {
    let progress = || match visitor.texts("#lines").len() {
        2.. => usize::MAX,
        _ => visitor.texts("#drafts").concat().len(),
    };
    reach(usize::MAX, || Ok(progress())).expect("the answer doesn't grow");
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

mod long {
    use super::*;

    #[test]
    #[ignore = "long: it waits for a whole answer of 20 s"]
    fn the_flock_writes_four_answers_at_a_time() {
        if !is_installed("chromedriver") {
            return;
        }
        let _core = Core::take();
        let nests = Nests::of(&["nest-1", "nest-2"]);
        let visitor = Visitor::at(nests.url("nest-1"), "chat-assistant-flock");
        // Asks in five rooms, and counts the tokens of each until the last room has got its first.
        let script = "
        window.tokens = [0, 0, 0, 0, 0];
        import('/flock.js').then(({ connect }) => {
            for (const room of tokens.keys()) {
                const onEvent = ({ kind }) => {
                    if (kind === 'token' && tokens.includes(0)) tokens[room]++;
                };
                connect(`/live?room=${room}&name=Ada`, { onEvent }).send({ id: '1', text: arguments[0] });
            }
        });";
        let question = format!("@assistant {}", long_question());
        visitor.browser.post("execute/sync", &json!({ "script": script, "args": [question] }));
        let tokens = || serde_json::from_value::<Vec<usize>>(visitor.browser.evaluate("tokens"));
        let progress =
            |all: Vec<usize>| if all.contains(&0) { all.iter().sum() } else { usize::MAX };
        reach(usize::MAX, || Ok(progress(tokens()?))).expect("a room gets no answer");
        let tokens = tokens().unwrap();
        assert_eq!(tokens.iter().filter(|count| **count >= 40).count(), 4, "{tokens:?}");
    }
}
