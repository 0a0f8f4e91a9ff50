//! Two people on two nests talk, while the room runs on a third.

use flock_browser::{is_installed, poll};
use harness::Core;
use serde_json::json;

use crate::nests::Nests;
use crate::visitor::Visitor;

const NESTS: [&str; 3] = ["nest-1", "nest-2", "nest-3"];
const MARKUP: &str = "<img src=x onerror=alert(1)> &amp; <b>this</b> stays text";

struct Scene {
    ada: Visitor,
    bob: Visitor,
    nests: Nests,
    /// All that was said so far, with the authors.
    said: Vec<(&'static str, &'static str)>,
}

#[test]
fn a_conversation_outlives_the_nest_of_its_room_and_then_all_nests() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = Core::take();
    let nests = Nests::of(&NESTS);
    // The names of the nests and of the room fix where the room runs.
    let (ada, bob) = (nests.url("nest-1"), nests.url("nest-3"));
    let (ada, bob) = (Visitor::at(ada, "chat-ada"), Visitor::at(bob, "chat-bob"));
    let mut scene = Scene { ada, bob, nests, said: Vec::new() };
    scene.both_enter();
    scene.ada_says("Good morning! Is the release ready?");
    scene.bob_says("Almost. I am still checking the last page of the manual.");
    scene.bob_says(MARKUP);
    scene.a_second_tab_is_the_same_person();
    scene.the_nest_of_the_room_is_killed();
    scene.the_nest_of_bob_is_killed();
    scene.all_nests_are_restarted();
    scene.take_screenshots();
    scene.bob.browser.click("#leave");
    scene.ada.sees_people(&["Ada"]);
    scene.bob.browser.post("back", &json!({}));
    scene.both_see_everything();
}

impl Scene {
    fn both_enter(&self) {
        self.ada.browser.emulate((1000, 620), "light");
        self.ada.browser.screenshot("door");
        self.ada.enter("Ada");
        self.ada.sees_people(&["Ada"]);
        self.bob.enter("Bob");
        self.both_see_everything();
        assert_eq!(
            self.ada.all("#people small", "it.textContent"),
            json!(["you, on nest-1", "on nest-3"])
        );
        self.ada.browser.wait_for("#status", "The room is on nest-2");
    }

    fn a_second_tab_is_the_same_person(&mut self) {
        self.ada.record_people();
        let browser = &self.bob.browser;
        browser.evaluate("void (window.other = open(location.href))");
        let status = "other.document.getElementById('status')?.className";
        poll(|| browser.evaluate(status), |status| status == "live");
        browser.evaluate("other.close()");
        self.ada_says("Nice try.");
    }

    fn the_nest_of_the_room_is_killed(&mut self) {
        self.bob.record_people();
        self.nests.kill("nest-2");
        self.ada_says("I have just killed the nest of this room.");
        self.bob_says("I didn't notice.");
        assert_ne!(self.ada.nest_of_room(), "nest-2");
        for lists in [self.ada.recorded_people(), self.bob.recorded_people()] {
            assert!(lists.iter().all(|list| list == "Ada,Bob"), "the people flickered: {lists:?}");
        }
    }

    fn the_nest_of_bob_is_killed(&mut self) {
        self.bob.balancer.lead_to(None);
        self.nests.kill("nest-3");
        self.bob.browser.wait_for("#status", "Reconnecting");
        self.ada.sees_people(&["Ada"]);
        self.bob.say("Now my own nest is gone.");
        self.bob.say("These two lines waited in my browser.");
        assert_eq!(self.bob.all("#unsent time", "it.textContent"), json!(["sending…", "sending…"]));
        self.bob.browser.screenshot("reconnecting");

        self.bob.balancer.lead_to(Some(self.nests.url("nest-1")));
        self.said.push(("Bob", "Now my own nest is gone."));
        self.said.push(("Bob", "These two lines waited in my browser."));
        self.both_see_everything();
    }

    fn all_nests_are_restarted(&mut self) {
        self.ada.balancer.lead_to(None);
        self.bob.balancer.lead_to(None);
        self.nests.kill("nest-1");
        self.ada.browser.wait_for("#status", "Reconnecting");
        NESTS.iter().for_each(|name| self.nests.start(name));
        self.ada.balancer.lead_to(Some(self.nests.url("nest-1")));
        self.bob.balancer.lead_to(Some(self.nests.url("nest-3")));
        // A new page can have the history only from the store.
        self.bob.open("?room=lobby&name=Bob");
        self.both_see_everything();
        self.ada_says("All nests were down, and the history is still here.");
    }

    fn take_screenshots(&self) {
        for (name, size, scheme) in [
            ("light", (1000, 620), "light"),
            ("dark", (1000, 620), "dark"),
            ("phone", (360, 700), "light"),
        ] {
            self.ada.browser.emulate(size, scheme);
            self.ada.browser.screenshot(name);
            let bottom = "it.getBoundingClientRect().bottom";
            let bottoms = self.ada.all("main, #lines li:last-child", bottom);
            assert!(bottoms[1].as_f64() <= bottoms[0].as_f64(), "{name} hides the last line");
        }
    }

    #[track_caller]
    fn ada_says(&mut self, text: &'static str) {
        self.ada.say(text);
        self.said.push(("Ada", text));
        self.both_see_everything();
    }

    #[track_caller]
    fn bob_says(&mut self, text: &'static str) {
        self.bob.say(text);
        self.said.push(("Bob", text));
        self.both_see_everything();
    }

    #[track_caller]
    fn both_see_everything(&self) {
        for visitor in [&self.ada, &self.bob] {
            visitor.sees(&self.said);
            visitor.sees_people(&["Ada", "Bob"]);
        }
    }
}
