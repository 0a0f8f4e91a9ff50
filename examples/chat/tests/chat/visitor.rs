//! A person who uses the page.

use flock_browser::{Balancer, Browser, poll};
use serde_json::{Value, json};

pub(crate) struct Visitor {
    pub(crate) browser: Browser,
    pub(crate) balancer: Balancer,
}

impl Visitor {
    /// Opens the page of the nest with this URL. `label` names the folder of the screenshots.
    pub(crate) fn at(url: &str, label: &str) -> Self {
        let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), label);
        let visitor = Self { browser, balancer: Balancer::start() };
        visitor.balancer.lead_to(Some(url));
        visitor.open("");
        visitor
    }

    pub(crate) fn open(&self, query: &str) {
        self.browser.post("url", &json!({ "url": format!("{}/{query}", self.balancer.url) }));
    }

    /// Enters the room that the form suggests.
    pub(crate) fn enter(&self, name: &str) {
        self.browser.wait_for("#door", "Your name");
        self.say(name);
        self.browser.wait_for("#status", "The room is on");
    }

    pub(crate) fn say(&self, text: &str) {
        self.browser.press(&format!("{text}\n"));
    }

    /// Says a text that is too long to type.
    pub(crate) fn paste(&self, text: &str) {
        self.browser.evaluate(&format!("document.getElementById('text').value = {}", json!(text)));
        self.browser.click("#compose button");
    }

    /// Asks for the page before the oldest line, and waits until this many lines are shown.
    #[track_caller]
    pub(crate) fn pages_back_to(&self, count: usize) {
        self.browser.click("#older");
        poll(|| self.texts("#lines").len(), |seen| *seen == count);
    }

    /// The texts in one of the page's lists.
    pub(crate) fn texts(&self, list: &str) -> Vec<String> {
        serde_json::from_value(self.all(&format!("{list} .text"), "it.textContent")).unwrap()
    }

    /// The nest that runs the room, as the page shows it.
    pub(crate) fn nest_of_room(&self) -> String {
        let status = poll(|| self.browser.text("#status"), |text| text.contains("The room is on"));
        status.rsplit(' ').next().unwrap().to_owned()
    }

    /// Waits until the page shows exactly these authors and texts, and nothing is unsent.
    #[track_caller]
    pub(crate) fn sees(&self, lines: &[(&str, &str)]) {
        let line = "[it.querySelector('.name').textContent, it.querySelector('.text').textContent]";
        poll(|| self.all("#lines li", line), |seen| *seen == json!(lines));
        poll(|| self.all("#unsent li", line), |seen| *seen == json!([]));
    }

    /// Waits until the page lists exactly these people.
    #[track_caller]
    pub(crate) fn sees_people(&self, names: &[&str]) {
        poll(|| self.all("#people .name", "it.textContent"), |seen| *seen == json!(names));
    }

    /// Evaluates `expression` for each matching element, which it knows as `it`.
    pub(crate) fn all(&self, selector: &str, expression: &str) -> Value {
        let elements = format!("[...document.querySelectorAll({selector:?})]");
        self.browser.evaluate(&format!("{elements}.map(it => {expression})"))
    }

    /// Records each list of people that the page shows from now on.
    pub(crate) fn record_people(&self) {
        self.browser.evaluate(
            "(window.lists = new Set(), new MutationObserver(() => lists.add(
                [...document.querySelectorAll('#people .name')].map(it => it.textContent).join()
            )).observe(document.getElementById('people'), { childList: true }))",
        );
    }

    pub(crate) fn recorded_people(&self) -> Vec<String> {
        serde_json::from_value(self.browser.evaluate("[...lists]")).unwrap()
    }
}
