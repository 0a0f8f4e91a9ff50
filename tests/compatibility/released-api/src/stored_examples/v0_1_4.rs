//! The examples open what they have stored in version 0.1.4. Only the bank and the chat store other types than
//! in version 0.1.3. The shop's office now declares its schedule, as the `Office` here does.
//!
//! The fixture never changes. Nests of version 0.1.4 have written it, each in a flock of its own.

use std::time::Duration;

use flock_actix::check::Verdict;
use flock_actix::logs::LogReader;
use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};
use serde_json::{Value, json};

use crate::species::office::{Office, OfficeCalls as _};
use crate::species::wallet::{WalletCalls as _, host, wallet};
use crate::stored_examples::bank::{Account, AccountCalls as _};
use crate::stored_examples::chat::{Room, RoomCalls as _};
use crate::stored_examples::chat_lines;
use crate::stored_examples::ledger::Line;

/// A credit of 500 cents for account 1 waits in the inbox.
#[tokio::test]
async fn the_bank_has_its_ledger_and_its_keys_and_takes_its_waiting_credit() {
    let folder = TempDir::new().unwrap();
    let nest = builder("bank", &folder).species::<Account>().local().await.unwrap();
    let account = nest.by_id::<Account>(1).unwrap();
    assert_eq!(json!(account.pay(2, 250).once("rent").deadline(PATIENCE).await.unwrap()), "Paid");
    let ledger = LogReader::<Line>::new(&account, "ledger");
    let lines = with_two(async || json!(ledger.from(0, 9).await.unwrap().items)).await;
    let paid = json!({ "cents": -250, "why": "paid to account-2" });
    assert_eq!(lines, json!([paid, { "cents": 500, "why": "a gift" }]));
    assert_eq!(account.show().deadline(PATIENCE).await.unwrap().cents, 10_250);
}

/// The nest's end has cut off the assistant's answer after a checkpoint.
#[tokio::test]
async fn the_chat_has_its_lines_and_finishes_its_answer() {
    let folder = TempDir::new().unwrap();
    let nest = builder("chat", &folder).species::<Room>().local().await.unwrap();
    let room = nest.bird::<Room>("room/lobby").unwrap();
    let snapshot = json!(room.enter().deadline(PATIENCE).await.unwrap());
    assert!(snapshot.to_string().contains("I am only a mock model."), "{snapshot}");
    let lines = with_two(async || chat_lines(&nest).await).await;
    assert_eq!([&lines[0]["author"], &lines[0]["text"]], ["ada", "@assistant Grüße 🐦"]);
    assert!(lines[1]["text"].as_str().unwrap().ends_with("my last full sentence."), "{lines}");
}

/// Wallet 1 is stored in the previous version, and wallet 2 is stranded.
#[tokio::test]
async fn wallets_have_their_versions_and_a_key_whose_request_id_is_not_compared() {
    let folder = TempDir::new().unwrap();
    let nest = host(builder("wallets", &folder)).local().await.unwrap();
    let repeat = wallet(&nest, 2).tip(5, "second".into()).once("tip");
    assert_eq!(repeat.deadline(PATIENCE).await.unwrap(), "first");
    for (id, cents) in [(1, 300), (2, 5)] {
        assert_eq!(wallet(&nest, id).at_least(0).deadline(PATIENCE).await, Ok(Some(cents)));
    }
}

#[tokio::test]
async fn an_office_has_each_of_its_schedules_once() {
    let folder = TempDir::new().unwrap();
    let report = builder("office", &folder).species::<Office>().check().await.unwrap();
    assert_eq!(
        (report.species[0].birds, report.birds_with(Verdict::Unreadable)),
        (1, 0),
        "{report}"
    );
    let folder = TempDir::new().unwrap();
    let nest = builder("office", &folder).species::<Office>().local().await.unwrap();
    assert_eq!(nest.bird::<Office>("office").unwrap().schedules().deadline(PATIENCE).await, Ok(2));
}

/// Reads a list until it has a second item.
async fn with_two(read: impl AsyncFn() -> Value) -> Value {
    let grown = async {
        while read().await[1].is_null() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, grown).await.expect("the list grows");
    read().await
}

fn builder(flock: &str, folder: &TempDir) -> Builder {
    let path = folder.path().join("examples.db");
    std::fs::write(&path, include_bytes!("../../fixtures/examples-0.1.4.sqlite")).unwrap();
    Flock::builder(flock).store(format!("sqlite:{}", path.display()))
}
