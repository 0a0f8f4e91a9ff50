//! Every tab of the page while a job's result, a row of the inbox and a view fail at once.

use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::state::StoredMap;
use flock_actix::testing::MemoryStore;
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::is_installed;
use crate::fixtures::{start_browser, watched};
use crate::orders::{Order, all_views, place};
use crate::page::{DESKTOP, visit};
use crate::wallets::wallets;

const TABS: [(&str, &str); 9] = [
    ("overview", "1 with failing work"),
    ("species", "conversation"),
    ("birds", "conversation-long"),
    ("bird", "summary"),
    ("views", "poison"),
    ("jobs", "SummariseConversation"),
    ("failing", "conversation-long"),
    ("events", "will be tried again"),
    ("settings", "version"),
];

/// The words in tables that are spread over two lines. Errors may break anywhere.
const BROKEN_WORDS: &str = r"(() => {
    const broken = [];
    for (const cell of document.querySelectorAll('section:not([hidden]) td:not(.error)')) {
        const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
        while (texts.nextNode()) {
            for (const word of texts.currentNode.data.matchAll(/[\w-]+/g)) {
                const range = new Range();
                range.setStart(texts.currentNode, word.index);
                range.setEnd(texts.currentNode, word.index + word[0].length);
                if (range.getClientRects().length > 1) broken.push(word[0]);
            }
        }
    }
    return broken;
})()";

#[derive(Serialize, Deserialize)]
struct SummariseConversation;

impl Job for SummariseConversation {
    type Output = ();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Ok(())
    }
}

#[derive(Hatch)]
struct Conversation {
    state: Stored<()>,
    summaries: StoredMap<u32, String>,
}

#[species("conversation", id = String)]
impl Conversation {
    fn summarise(&mut self) -> Result<String, MethodError> {
        Ok(self.state.run("summary", SummariseConversation)?)
    }

    fn summarised(&mut self, _: Done<SummariseConversation>) {
        self.summaries.insert(1, "x".repeat(3 << 19));
    }
}

async fn failing_nest() -> Flock {
    let store = MemoryStore::new();
    let builder = || watched(Flock::builder("shop")).store(store.clone()).species::<Order>();
    let without_views = builder().local().await.unwrap();
    place(&without_views, 1, "poison", 1).await;
    without_views.leave().await.unwrap();

    let nest = wallets(all_views(builder())).species::<Conversation>().local().await.unwrap();
    nest.by_id::<Conversation>("long").unwrap().summarise().await.unwrap().unwrap();
    store.insert_into_inbox("shop", "wallet-1", "book", r#"{"euros": 2}"#).commit();
    nest
}

#[tokio::test]
async fn banners_give_the_remedy_before_the_error_and_no_tab_breaks_a_name() {
    if !is_installed("chromedriver") {
        return;
    }
    let nest = failing_nest().await;
    let browser = start_browser("many-failures");
    visit(&browser, &nest);
    for words in [
        "work keeps failing in 1 bird of species conversation, such as the job summary of \
         conversation-long. List it with flockctl failing,",
        "Last error: the method that takes its result has failed: the bird's map can't be stored, \
         and the change is undone, because a value has 1.6 MiB, more than the limit of 1 MiB",
        "the inbox can't deliver 1 row. The call book to wallet-1 fails.",
        "it can't take in 1 bird, such as order-1. Mend its function",
    ] {
        browser.wait_for("#banners", words);
    }
    let mut broken = Vec::new();
    for (tab, words) in TABS {
        let query = if tab == "bird" { "?name=conversation-long" } else { "" };
        browser.evaluate(&format!("location.hash = '#{tab}{query}'"));
        browser.wait_for(&format!("#{tab}-view"), words);
        for (width, size) in [("wide", DESKTOP), ("middle", (900, 900)), ("narrow", (390, 1500))] {
            browser.emulate(size, "light");
            browser.screenshot(&format!("{tab}-{width}"));
            broken.push((tab, width, browser.evaluate(BROKEN_WORDS)));
        }
    }
    broken.retain(|(.., words)| *words != json!([]));
    assert_eq!(broken, []);
}
