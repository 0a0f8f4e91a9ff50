//! Clients that are too slow, too fast, or don't speak the protocol.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_actix::feeds::{Topic, TopicEvent};
use flock_actix::testing::TestFlock;
use futures_util::SinkExt as _;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, sleep};
use tokio_tungstenite::tungstenite::Message;

use crate::bench::{Bench, open};
use crate::client::{ack, closed, event};
use crate::desk::{DeskCalls as _, socket};

const SECOND: Duration = Duration::from_secs(1);

#[simulated::test]
async fn a_client_that_stops_reading_is_sent_little_more_and_is_closed_while_others_go_on() {
    let bench = Bench::new(1).await;
    let mut slow = bench.enter(0, "slow").await;
    let mut ada = bench.enter(0, "ada").await;
    let text = "x".repeat(50_000);
    for _ in 0..100 {
        bench.desk(0).shout(text.clone()).await.unwrap();
        ada.gets(&[event(&text)]).await;
    }
    ada.gets_nothing_for(50 * SECOND).await;
    let mut sent = Vec::new();
    slow.0.get_mut().read_to_end(&mut sent).await.unwrap();
    assert!(sent.len() < (256 << 10) + 60_000, "{} bytes were sent", sent.len());
    let code_and_reason =
        [&4408_u16.to_be_bytes()[..], b"the client is silent or too slow"].concat();
    assert!(sent.ends_with(&code_and_reason));
}

#[simulated::test]
async fn a_large_snapshot_reaches_a_slow_client_in_parts_and_a_released_client_whole() {
    let bench = Bench::new(1).await;
    let text = "€\"€€".repeat(60_000);
    bench.desk(0).add(text.clone()).await.unwrap();
    let mut slow = open(socket(&bench.desk(0), "slow")).await;
    slow.send(json!({ "hello": { "version": 1, "parts": true } })).await;
    let mut joined = String::new();
    loop {
        let message = slow.any().await;
        let at_5_kb_a_second = SECOND * message.to_string().len() as u32 / 5000;
        assert!(at_5_kb_a_second < 40 * SECOND, "the client would take this for silence");
        sleep(at_5_kb_a_second).await;
        joined += message["part"]["text"].as_str().unwrap();
        if message["part"]["last"] == true {
            break;
        }
    }
    assert!(serde_json::from_str::<Value>(&joined).unwrap()["start"]["snapshot"][0] == text);
    slow.command(1, json!({ "echo": "still there" })).await;
    slow.gets(&[ack(1, "still there")]).await;
    assert!(bench.connect(0, "released").await.next().await["start"][0] == text);
}

#[simulated::test]
async fn an_idle_client_that_answers_pings_stays_and_gets_heartbeats() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    assert!(ada.any().await.get("presence").is_some());
    for _ in 0..10 {
        assert_eq!(ada.any().await, json!({ "alive": {} }));
    }
}

#[simulated::test]
async fn a_client_that_never_says_hello_is_closed() {
    let bench = Bench::new(1).await;
    open(socket(&bench.desk(0), "ada")).await.gets(&[closed(4408)]).await;
}

#[simulated::test]
async fn a_flood_is_read_at_200_frames_a_second() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let begun = Instant::now();
    for x in 0..1200 {
        ada.send(json!({ "signal": { "x": x } })).await;
    }
    ada.command(1, json!({ "echo": "last" })).await;
    ada.gets(&[ack(1, "last")]).await;
    assert_eq!(begun.elapsed().as_secs(), 5);
}

#[simulated::test]
async fn that_rate_also_holds_for_pings_before_hello() {
    let bench = Bench::new(1).await;
    let mut ada = open(socket(&bench.desk(0), "ada")).await;
    let begun = Instant::now();
    for _ in 0..1200 {
        ada.0.send(Message::Ping("".into())).await.unwrap();
    }
    ada.hello().await;
    assert!(ada.next().await.get("start").is_some());
    assert_eq!(begun.elapsed().as_secs(), 5);
}

#[simulated::test]
async fn the_33rd_pending_command_closes_the_socket() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    bench.flock.store().set_away(true);
    for id in 0..32 {
        ada.command(id, json!({ "add": "a" })).await;
    }
    ada.gets_nothing_for(SECOND).await;
    ada.command(32, json!({ "add": "a" })).await;
    ada.gets(&[closed(4400)]).await;
}

#[simulated::test]
async fn a_command_may_be_nested_32_levels_deep() {
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let nested = |levels| (0..levels).fold(json!("[{\"["), |inner: Value, _| json!([inner]));
    ada.command(1, json!({ "echo": nested(31) })).await;
    ada.command(2, json!({ "echo": nested(32) })).await;
    let deepest = format!("{}{}", "[".repeat(30_000), "]".repeat(30_000));
    let deepest = format!(r#"{{"command":{{"id":"3","age":0,"body":{deepest}}}}}"#);
    ada.0.send(Message::text(deepest)).await.unwrap();
    ada.gets(&[ack(1, nested(31))]).await;
    for _ in 0..2 {
        let refusal = ada.next().await;
        assert!(refusal.to_string().contains("more than 32 levels"), "{refusal}");
    }
}

#[simulated::test]
async fn a_message_outside_the_protocol_closes_the_socket_for_good() {
    let bench = Bench::new(1).await;
    let command = |id: &str| json!({ "command": { "id": id, "age": 0, "body": "panic" } });
    let hello = json!({ "hello": { "version": 1 } });
    for later in
        [json!("text"), json!({ "user": "bob" }), hello, command(""), command("a/b"), command("\"")]
    {
        let mut ada = bench.enter(0, "ada").await;
        ada.send(later).await;
        ada.gets(&[closed(4400)]).await;
    }
    for first in [json!({ "hello": { "version": 2 } }), command("1")] {
        let mut ada = open(socket(&bench.desk(0), "ada")).await;
        ada.send(first).await;
        ada.gets(&[closed(4400)]).await;
    }
}

#[simulated::test]
async fn sockets_end_as_a_restart_when_their_streams_are_ended_or_their_nest_leaves() {
    let bench = Bench::new(3).await;
    let mut ada = bench.enter(1, "ada").await;
    let mut bob = bench.enter(2, "bob").await;
    let begun = Instant::now();
    bench.flock.nest(1).end_streams();
    ada.gets(&[closed(1012)]).await;
    open(socket(&bench.desk(1), "late")).await.gets(&[closed(1012)]).await;
    assert!(begun.elapsed() < SECOND);
    bench.desk(1).shout("calls go on".into()).await.unwrap();
    bob.gets(&[event("calls go on")]).await;
    bench.flock.nest(2).leave().await.unwrap();
    let mut message = bob.next().await;
    // The desk's nest may drop the follower first, which then starts again.
    if message.get("start").is_some() {
        message = bob.next().await;
    }
    assert_eq!(message, closed(1012));
}

/// Counts how often it is written as JSON.
#[derive(Deserialize)]
struct Counted(u8);

static WRITTEN: AtomicUsize = AtomicUsize::new(0);

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_json = std::any::type_name::<S>().contains("serde_json");
        WRITTEN.fetch_add(is_json.into(), Ordering::Relaxed);
        serializer.serialize_newtype_struct("Counted", &self.0)
    }
}

impl TopicEvent for Counted {
    const PREFIX: &str = "counted/";
}

#[simulated::test]
async fn an_event_becomes_json_once_on_each_nest() {
    let flock = TestFlock::with(2, |nest| nest.species::<Topic<Counted>>()).await;
    let topic = |nest: usize| flock.nest(nest).topic::<Counted>("all").unwrap();
    let mut clients = Vec::new();
    for nest in [0, 0, 0, 1, 1, 1] {
        let mut client = open(topic(nest).subscribe().socket("ada")).await;
        client.hello().await;
        client.gets(&[json!({ "start": null })]).await;
        clients.push(client);
    }
    topic(0).publish(Counted(7)).await.unwrap();
    sleep(SECOND).await;
    for client in &mut clients {
        client.gets(&[json!({ "event": 7 })]).await;
    }
    assert_eq!(WRITTEN.load(Ordering::Relaxed), 2);
}
