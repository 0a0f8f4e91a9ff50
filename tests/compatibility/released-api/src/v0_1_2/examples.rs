//! The examples open what they have stored in version 0.1.2. The tour has such a test of its own.
//!
//! `examples.sqlite` never changes. The birds of three examples have written it, each in the flock of
//! its name, and the ticker has added its own table.

#[path = "../../../../../examples/chat/src/assistant.rs"]
mod assistant;
#[path = "../../../../../examples/bank/src/account.rs"]
pub(crate) mod bank;
#[path = "../../../../../examples/bank/src/book.rs"]
mod book;
#[path = "../../../../../examples/chat/src/room.rs"]
pub(crate) mod chat;
#[path = "../../../../../examples/bank/src/ledger.rs"]
pub(crate) mod ledger;
#[path = "../../../../../examples/chat/src/model.rs"]
mod model;
#[allow(unreachable_pub, reason = "the starter doesn't use the workspace's lints")]
#[path = "../../../../../examples/starter/src/room.rs"]
pub(crate) mod starter;
#[path = "../../../../../examples/ticker/src/store.rs"]
mod ticker;

use flock_actix::{Bird, Flock};
use harness::{PATIENCE, TempDir};
use serde_json::json;

// The bank's modules know it as `account`.
use self::bank::{self as account, AccountCalls};
use self::chat::RoomCalls as _;
use self::starter::RoomCalls as _;

#[tokio::test]
async fn the_bank_has_its_balances_and_keys() {
    let main = include_str!("../../../../../examples/bank/src/main.rs");
    let (nest, _folder) = open::<bank::Account>(main).await;
    let account = |id: u32| nest.by_id::<bank::Account>(id).unwrap();
    let repeat = account(1).pay(2, 250).once("rent");
    assert_eq!(json!(repeat.deadline(PATIENCE).await.unwrap()), "Paid");
    for (id, expected) in [(1, (9750, 1, 1, 0)), (2, (10_250, 0, 0, 1))] {
        let book = account(id).show().deadline(PATIENCE).await.unwrap();
        assert_eq!((book.cents, book.paid, book.declined, book.received), expected);
    }
}

#[tokio::test]
async fn the_chat_has_its_lines() {
    let main = include_str!("../../../../../examples/chat/src/main.rs");
    let (nest, _folder) = open::<chat::Room>(main).await;
    let history = nest.bird::<chat::Room>("room/lobby").unwrap().history();
    let line = &json!(history.deadline(PATIENCE).await.unwrap())["lines"][0];
    assert_eq!([&line["id"], &line["author"], &line["text"]], ["1", "ada", "Grüße 🐦"]);
    assert!(line["at"].as_u64() > Some(0), "{line}");
}

#[tokio::test]
async fn the_starter_has_its_users() {
    let main = include_str!("../../../../../examples/starter/src/main.rs");
    let (nest, _folder) = open::<starter::Room>(main).await;
    let join = nest.by_id::<starter::Room>(7).unwrap().join("bob".into());
    assert_eq!(join.deadline(PATIENCE).await.unwrap(), ["ada", "bob"]);
}

#[test]
fn the_messages_have_their_names_and_shapes() {
    fn names<B: Bird>() -> Vec<&'static str> {
        B::HANDLERS.iter().map(|it| it.name()).filter(|it| !it.starts_with("flock.")).collect()
    }
    for name in ["Pay", "Show", "Deposit", "refund", "Credit"] {
        assert!(names::<bank::Account>().contains(&name), "{name}");
    }
    assert_eq!(
        names::<chat::Room>(),
        ["Enter", "History", "Say", "JobProgress<Answer, String>", "Done<Answer>"]
    );
    assert_eq!(names::<starter::Room>(), ["Join"]);
    assert_eq!(json!([bank::AccountShowMessage {}, chat::History {}]), json!([null, null]));
    assert_eq!(json!(bank::Deposit { cents: 5 }), 5);
    assert_eq!(json!(starter::RoomJoinMessage { user: "ada".into() }), "ada");
    let say = chat::RoomSayMessage { id: "1".into(), author: "ada".into(), text: "hi".into() };
    assert_eq!(json!(say), json!({ "id": "1", "author": "ada", "text": "hi" }));
}

#[tokio::test]
async fn the_ticker_has_its_positions() {
    let (path, _folder) = copy();
    assert_eq!(ticker::Store::open(&path).unwrap().load("ada".into()).await.unwrap(), 41);
}

/// Starts a nest of the flock that this source of a program names.
async fn open<B: Bird>(main: &str) -> (Flock, TempDir) {
    let (_, rest) = main.split_once("Flock::builder(\"").expect("the program builds a nest");
    let ((flock, _), (path, folder)) = (rest.split_once('"').unwrap(), copy());
    let nest = Flock::builder(flock).species::<B>().store(format!("sqlite:{path}"));
    (nest.local().await.unwrap(), folder)
}

fn copy() -> (String, TempDir) {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("examples.db").display().to_string();
    std::fs::write(&path, include_bytes!("examples.sqlite")).unwrap();
    (path, folder)
}
