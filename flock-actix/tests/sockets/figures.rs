//! Sockets and events on the live page.

use std::time::Duration;

use actix::{Actor, AsyncContext as _, Context, Handler, Message};
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, bird};
use flock_browser::{Browser, fetch, is_installed, poll};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bench::open;

/// Publishes from a timer, so it is busy without any message.
struct Game(Feed<Self>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Watch;

bird!(Game as "game" { Watch });

impl Actor for Game {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        context.run_interval(Duration::from_millis(50), |game, _| game.0.publish(&()));
    }
}

impl Handler<Watch> for Game {
    type Result = ();

    fn handle(&mut self, _: Watch, _: &mut Context<Self>) {}
}

impl Bird for Game {
    type Args = ();

    async fn hatch((): (), hatching: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(hatching.feed()?))
    }
}

impl Publishes for Game {
    type Event = ();
    type Presence = ();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser"]
async fn the_live_page_shows_the_sockets_and_events_of_a_ticking_game() {
    if !is_installed("chromedriver") {
        return;
    }
    let _core = harness::Core::take();
    let browser = Browser::start(env!("CARGO_TARGET_TMPDIR"), "sockets-figures");
    browser.emulate((1280, 1200), "light");
    let flock = TestFlock::with(2, |nest| nest.http("127.0.0.1:0").species::<Game>()).await;
    let url = format!("http://{}", flock.nest(0).http_address().unwrap());
    browser.post("url", &json!({ "url": url }));
    let game = flock.nest(0).start::<Game>("game-7", ()).await.unwrap();
    let mut players = Vec::new();
    for user in ["ada", "bob", "cy"] {
        let mut player = open(game.follow(Watch).socket(user)).await;
        player.hello().await;
        // Reading answers the pings.
        players
            .push(tokio::spawn(async move { while player.any().await.get("closed").is_none() {} }));
    }
    let total = |name: &str| {
        let totals = browser.text("#totals");
        totals.lines().skip_while(|line| *line != name).nth(1)?.parse::<f64>().ok()
    };
    poll(|| total("Sockets"), |value| *value == Some(3.0));
    players[0].abort();
    poll(|| total("Sockets"), |value| *value == Some(2.0));
    assert!(fetch(&format!("{url}/metrics"), &[], "").1.contains("\nflock_sockets 2\n"));
    poll(|| total("Events/s"), |value| value.is_some_and(|rate| (5.0..25.0).contains(&rate)));
    let cluster =
        || serde_json::from_str(&fetch(&format!("{url}/api/cluster"), &[], "").1).unwrap();
    poll(cluster, |figures: &Value| figures["busiest"][0]["handled_per_second"] == 0.0);
    poll(|| browser.text("#busiest"), |text| text.contains("game-7") && text.contains("Events/s"));
    browser.screenshot("game");
}
