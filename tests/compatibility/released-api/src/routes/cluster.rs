//! The probes, the page, and the routes for nests and plain birds.

use std::io::{BufRead as _, BufReader};
use std::time::SystemTime;

use actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::room::{Add, AirAt, Room};

#[tokio::test]
async fn the_probes_and_the_page_are_at_their_released_paths() {
    let nest = watched(Flock::builder("test")).local().await.expect("it starts");
    for (route, kind) in [
        ("alive", "text/plain"),
        ("ready", "text/plain"),
        ("metrics", "application/openmetrics-text"),
        ("", "text/html"),
        ("index.html", "text/html"),
        ("api/events", "text/event-stream"),
    ] {
        for method in if route == "api/events" { &["GET"][..] } else { &["GET", "HEAD"] } {
            until(|| {
                let response = request(&nest, method, route, "");
                let is_kind = response.body().mime_type() == Some(kind);
                (response.status() == 200 && is_kind).then_some(()).ok_or(format!("{response:?}"))
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_routes_and_fields() {
    let flock = TestFlock::with(2, watched).await;
    let (nest, mut shapes) = (flock.nest(0), Shapes::of(include_str!("cluster.json")));
    let cursor = overflow_journals(nest).await;
    start_birds(nest).await;
    read_events(nest, &cursor, &mut shapes);
    assert_eq!(get(nest, "api/birds?name=OOM-1&after=room-1&limit=1")["next"], "room-10");
    let search = "api/birds?species=trouble&state=grounded&nest=";
    until(|| {
        let found = ["nest-0", "nest-1"].map(|it| get(nest, &format!("{search}{it}")));
        found.iter().any(|it| it["total"] == 1).then_some(()).ok_or(format!("{found:?}"))
    });
    for route in ["api/bird?name=nobody", "api/nothing"] {
        assert_eq!(request(nest, "GET", route, "").status(), 404);
        shapes.check("an error", &get(nest, route));
    }
    let lone = watched(Flock::builder("lone")).bind("127.0.0.1:0").advertise("127.0.0.1:1");
    let lone = lone.moves_per_second(10).local().await.expect("it starts");
    shapes.check("api/config", &get(&lone, "api/config"));

    // A bird that never finishes its call keeps a move in progress.
    let stuck = nest.start::<Trouble>("stuck", ()).await.expect("it starts");
    let _call = stuck.send(Do::Hang).deadline(10 * PATIENCE).at_once();
    assert_eq!(stuck.send(Do::Nothing).await, Ok(()));
    let home = nest.nest_for::<Trouble>("stuck", &[]).expect("a nest");
    let only_later = |path: &str| path.contains("stale_reason") || path.contains("an action");
    read_until(&flock, &mut shapes, |path| only_later(path) || path.contains("moves/moves"));
    act(nest, &mut shapes, "drain", home.as_str());
    read_until(&flock, &mut shapes, only_later);
    act(nest, &mut shapes, "undrain", home.as_str());
    act(nest, &mut shapes, "rebalance", "");
    act(nest, &mut shapes, "revive", "grounded");
    act(nest, &mut shapes, "stop", "room-2");

    // Only a nest that doesn't answer has a reason.
    assert_eq!(shapes.unseen().collect::<Vec<_>>(), ["/api/nests/stale_reason?"]);
    assert_eq!(get(nest, "api/nests")[0].get("stale_reason"), Some(&Value::Null));
}

fn watched(nest: Builder) -> Builder {
    let nest = nest.species::<Room>().species::<Trouble>().label("hotel").zone("east");
    let nest = nest.restarts(1, 10 * PATIENCE).drain_timeout(10 * PATIENCE);
    let nest = nest.revive_after(std::time::Duration::ZERO);
    nest.http("127.0.0.1:0").http_token(TOKEN)
}

/// Causes more events than the nests can keep. Returns an id of the event stream from before these.
async fn overflow_journals(nest: &Flock) -> String {
    let many: Vec<_> = (0..3000).map(|n| format!("many-{n}")).collect();
    assert!(nest.start_many::<Trouble>(many.iter().map(|it| (it, ()))).await.all_ok());
    let cursor = events(nest, "").find_map(|line| Some(line.strip_prefix("id: ")?.to_owned()));
    assert!(nest.stop_many(&many).await.all_ok());
    cursor.expect("the stream has ids")
}

/// Starts birds in all the states that give the responses their optional fields.
async fn start_birds(nest: &Flock) {
    for n in 1..=20 {
        let room = nest.start::<Room>(&format!("room-{n}"), n).on("hotel").await;
        let later = AirAt(SystemTime::now() + 100 * PATIENCE);
        assert_eq!(room.expect("it starts").send(later).await, Ok(true));
    }
    for (name, crashes) in [("retrying", 1), ("grounded", 2)] {
        let bird = nest.start::<Trouble>(name, ()).await.expect("it starts");
        for _ in 0..crashes {
            bird.send(Do::Crash).await.expect_err("it crashes");
        }
    }
}

/// Reads all routes until they have shown all released values, except those that `may_lack` picks.
fn read_until(flock: &TestFlock, shapes: &mut Shapes, may_lack: impl Fn(&str) -> bool) {
    let birds = ["room-1", "retrying", "grounded"].map(|name| format!("api/bird?name={name}"));
    let others = ["cluster", "nests", "ring", "birds?limit=2", "moves", "config"];
    let routes = [&birds[..], &others.map(|route| format!("api/{route}"))].concat();
    until(|| {
        for nest in flock.nests() {
            // Rates and latencies need calls.
            tokio::spawn(nest.bird::<Room>("room-1").expect("a name").send(Add(1)));
            for route in &routes {
                shapes.check(route.split('?').next().unwrap_or(route), &get(nest, route));
            }
        }
        let unseen: Vec<_> = shapes.unseen().filter(|path| !may_lack(path)).collect();
        unseen.is_empty().then_some(()).ok_or(format!("no response has {unseen:#?}"))
    });
}

/// Resumes the event stream after the id `cursor`, and reads until the last crash.
fn read_events(nest: &Flock, cursor: &str, shapes: &mut Shapes) {
    let mut shape = "an event";
    for line in events(nest, cursor) {
        if line == "event: dropped" {
            shape = "dropped events";
        } else if let Some(data) = line.strip_prefix("data: ") {
            let event: Value = serde_json::from_str(data).expect("the data is JSON");
            shapes.check(std::mem::replace(&mut shape, "an event"), &event);
            if event["bird"] == "grounded" {
                return;
            }
        }
    }
    panic!("the stream ended early");
}

fn events(nest: &Flock, after: &str) -> impl Iterator<Item = String> + use<> {
    let body = request(nest, "GET", &format!("api/events?after={after}"), "").into_body();
    BufReader::new(body.into_reader()).lines().map_while(Result::ok)
}

fn act(nest: &Flock, shapes: &mut Shapes, action: &str, name: &str) {
    let body = if name.is_empty() { json!({}) } else { json!({ "name": name }) };
    let response = until(|| {
        let response = request(nest, "POST", &format!("api/{action}"), &body.to_string());
        if response.status() == 200 { Ok(response) } else { Err(format!("{action}: {response:?}")) }
    });
    shapes.check("an action", &json_of(response));
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
enum Do {
    Nothing,
    Crash,
    Hang,
}

/// A bird that crashes or hangs on request. The bird named `retrying` can't hatch a second time.
struct Trouble;

bird!(Trouble as "trouble" { Do });

impl Actor for Trouble {
    type Context = Context<Self>;
}

impl Bird for Trouble {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(bird.name().as_str() != "retrying" || bird.attempt() == 1, "not again");
        Ok(Self)
    }
}

impl Handler<Do> for Trouble {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, what: Do, _: &mut Context<Self>) -> Self::Result {
        match what {
            Do::Nothing => Box::pin(async {}),
            Do::Crash => panic!("a crash on request"),
            Do::Hang => Box::pin(std::future::pending()),
        }
    }
}
