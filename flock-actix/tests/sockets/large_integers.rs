//! The log names each type whose JSON has an integer that JavaScript rounds.

use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::web::{Command, HttpResult};
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bench::{Bench, open};
use crate::client::ack;
use crate::warnings;

/// The smallest integer that JavaScript can't tell from the next.
const LARGE: u64 = 1 << 53;

// A process warns once for each type, so each way to the browser has its own.
macro_rules! ids {
    ($($name:ident),*) => {$(
        #[derive(Clone, Serialize, Deserialize)]
        struct $name(u64);
    )*};
}

ids!(InSnapshot, InEvent, InPresence, InOldItem, InCommand, InAnswer, InSignal, InStream);

#[derive(Hatch)]
struct Board {
    #[hatch(log = "cards")]
    cards: StoredLog<InOldItem>,
    feed: Feed<Self>,
}

impl Publishes for Board {
    type Event = InEvent;
    type Presence = InPresence;
}

#[species("board", id = u64)]
impl Board {
    #[message(type = Look)]
    fn look(&self) -> InSnapshot {
        InSnapshot(LARGE)
    }

    #[message(type = Peek)]
    fn peek(&self) -> InStream {
        InStream(u64::MAX)
    }

    fn add(&mut self) {
        self.cards.push(InOldItem(LARGE));
    }

    fn announce(&self) {
        self.feed.publish(&InEvent(LARGE));
    }
}

async fn announce(command: Command<Board, InCommand>) -> HttpResult<InAnswer> {
    command.bird.announce().once(command.key).await?;
    Ok(InAnswer(command.body.0))
}

/// The warnings of large integers in types with this in their name.
fn warnings_of(type_name: &str) -> usize {
    warnings().lines().filter(|line| line.contains("2^53") && line.contains(type_name)).count()
}

#[simulated::test]
async fn each_type_of_a_socket_is_reported_once_and_its_numbers_stay_as_they_are() {
    warnings();
    let flock = TestFlock::with(1, |nest| nest.species::<Board>()).await;
    let board = flock.nest(0).by_id::<Board>(1).unwrap();
    board.add().await.unwrap();
    let socket = board.follow(Look {}).present_as("ada", InPresence(LARGE)).socket("ada");
    let socket = socket.commands(announce).signals::<InSignal>();
    let mut ada = open(socket.log("cards", |_: &InOldItem, _| true)).await;
    ada.hello().await;
    while ada.any().await.get("presence").is_none() {}
    ada.send(json!({ "signal": LARGE })).await;
    for id in 1..=2 {
        ada.command(id, json!(LARGE + 1)).await;
        ada.gets(&[json!({ "event": LARGE }), ack(id, LARGE + 1)]).await;
    }
    let types = ["InSnapshot", "InOldItem", "InCommand", "InAnswer", "InSignal"];
    assert_eq!(types.map(warnings_of), [1; 5], "{}", warnings());
    assert_eq!(["InEvent`", "InPresence"].map(warnings_of), [1; 2], "{}", warnings());
}

#[simulated::test]
async fn server_sent_events_are_reported() {
    warnings();
    let flock = TestFlock::with(1, |nest| nest.species::<Board>()).await;
    let board = flock.nest(0).by_id::<Board>(1).unwrap();
    let mut events = board.follow(Peek {}).await.unwrap().sse();
    let start = events.next().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&start).contains(&u64::MAX.to_string()));
    assert_eq!(warnings_of("InStream"), 1, "{}", warnings());
}

#[simulated::test]
async fn safe_integers_floats_and_digits_in_texts_are_not_reported() {
    warnings();
    let bench = Bench::new(1).await;
    let mut ada = bench.enter(0, "ada").await;
    let mut echo = async |id: u8, value: Value| {
        ada.command(id, json!({ "echo": value })).await;
        assert!(ada.next().await["ack"]["ok"].is_array());
        warnings_of("Value")
    };
    let digits = u64::MAX.to_string();
    let floats = [9_500_000_000_000_000.0, 1.0 / 3.0, 1e300];
    let harmless = json!([LARGE - 1, floats, format!("\":{digits},"), { digits: true }]);
    assert_eq!(echo(1, harmless).await, 0, "{}", warnings());
    assert_eq!(echo(2, json!(["\\", i64::MIN, ""])).await, 1);
}
