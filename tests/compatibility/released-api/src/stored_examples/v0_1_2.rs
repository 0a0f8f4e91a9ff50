//! The examples open what they have stored in version 0.1.2. The tour has such a test of its own.
//!
//! The fixture never changes. The birds of three examples have written it, each in the flock of
//! its name, and the ticker has added its own table.

use flock_actix::{Bird, Flock};
use harness::{PATIENCE, TempDir};
use serde_json::json;

use crate::stored_examples::bank::{self, AccountCalls as _};
use crate::stored_examples::starter::{self, RoomCalls as _};
use crate::stored_examples::{chat, chat_lines, ticker};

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
    let line = &chat_lines(&nest).await[0];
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
    std::fs::write(&path, include_bytes!("../../fixtures/examples-0.1.2.sqlite")).unwrap();
    (path, folder)
}
