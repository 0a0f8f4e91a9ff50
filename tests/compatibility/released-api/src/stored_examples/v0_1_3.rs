//! The examples open what they have stored in version 0.1.3. The shop has such a test of its own. What the
//! tour and the ticker store is the same as in version 0.1.2.
//!
//! The fixture never changes. A `Till` and the birds of four examples have written it, each in the flock of its name.

#[allow(unreachable_pub, reason = "the tutorial doesn't use the workspace's lints")]
#[path = "../../../../../examples/tutorial/src/order.rs"]
mod tutorial;

use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};
use serde_json::{Value, json};

use self::tutorial::OrderCalls as _;
use crate::species::till::{Till, TillCalls as _, till};
use crate::stored_examples::bank::{Account, AccountCalls as _};
use crate::stored_examples::starter::{self, RoomCalls as _};
use crate::stored_examples::{chat, chat_lines};

#[tokio::test]
async fn the_bank_has_its_balances_and_keys() {
    let (nest, _folder) = open("bank", Builder::species::<Account>).await;
    let account = |id: u32| nest.by_id::<Account>(id).unwrap();
    let repeat = account(1).pay(2, 250).once("rent");
    assert_eq!(json!(repeat.deadline(PATIENCE).await.unwrap()), "Paid");
    for (id, expected) in [(1, (9750, 1, 1, 0)), (2, (10_250, 0, 0, 1))] {
        let book = account(id).show().deadline(PATIENCE).await.unwrap();
        assert_eq!((book.cents, book.paid, book.declined, book.received), expected);
    }
}

#[tokio::test]
async fn the_chat_has_its_lines() {
    let (nest, _folder) = open("chat", Builder::species::<chat::Room>).await;
    let line = &chat_lines(&nest).await[0];
    assert_eq!([&line["id"], &line["author"], &line["text"]], ["1", "ada", "Grüße 🐦"]);
    assert!(line["at"].as_u64() > Some(0), "{line}");
}

#[tokio::test]
async fn the_starter_has_its_users() {
    let (nest, _folder) = open("starter", Builder::species::<starter::Room>).await;
    let join = nest.by_id::<starter::Room>(7).unwrap().join("bob".into());
    assert_eq!(join.deadline(PATIENCE).await.unwrap(), ["ada", "bob"]);
}

/// The job of order 7 has failed once, and waits for its second attempt.
#[tokio::test]
async fn the_tutorial_has_its_order_and_finishes_its_job() {
    let (nest, _folder) = open("cafe", |it| it.species::<tutorial::Order>()).await;
    let again = nest.by_id::<tutorial::Order>(7).unwrap().place("bob".into());
    assert_eq!(again.deadline(PATIENCE).await, Ok(Err("this order is already placed".into())));
    let confirmed = async {
        let expected = json!([{ "customer": "ada", "id": 7, "is_confirmed": true }]);
        while nest.view::<tutorial::ByCustomer>().all().await.map_or(Value::Null, |it| json!(it))
            != expected
        {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, confirmed).await.expect("the order is confirmed");
}

/// If a build misread their version, it would upgrade these values again.
#[tokio::test]
async fn a_till_has_its_versioned_state_and_entry() {
    let (nest, _folder) = open("tills", Builder::species::<Till>).await;
    assert_eq!(till(&nest, 1).show().deadline(PATIENCE).await, Ok(250));
    assert_eq!(till(&nest, 1).list_lines().deadline(PATIENCE).await, Ok(vec![250]));
}

async fn open(flock: &str, species: fn(Builder) -> Builder) -> (Flock, TempDir) {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("examples.db");
    std::fs::write(&path, include_bytes!("../../fixtures/examples-0.1.3.sqlite")).unwrap();
    let nest = species(Flock::builder(flock)).store(format!("sqlite:{}", path.display()));
    (nest.local().await.unwrap(), folder)
}
