//! The examples open what they have stored in version 0.1.5. The bank stores the keys of transactions, their marks
//! in its records, their note, and an index. The chat stores the keys of commands. The others store nothing new.
//!
//! The fixture never changes. Nests of version 0.1.5 have written it, each in a flock of its own.
//! The expiry of its keys was then put off by 100 years.

#[path = "../../../../../examples/bank/src/transfer.rs"]
mod transfer;

use flock_actix::calls::CallError;
use flock_actix::logs::LogReader;
use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};
use serde_json::json;

use self::transfer::Transfer;
use crate::species::jar::{JarCalls as _, host, jar, pour};
use crate::stored_examples::bank::{Account, AccountCalls as _};
use crate::stored_examples::chat::{Room, RoomCalls as _};
use crate::stored_examples::chat_lines;
use crate::stored_examples::ledger::{BalanceRow, Line};

#[tokio::test]
async fn the_bank_has_both_halves_of_its_transfer_and_its_key() {
    let folder = TempDir::new().unwrap();
    let nest = bank(builder("bank", &folder)).local().await.unwrap();
    // This comes first, because it would succeed in a store without the key.
    assert_eq!(rent(&nest, 1).make().await.err(), Some(CallError::KeyReused));
    assert_eq!(rent(&nest, 250).make().await.map(|it| json!(it)), Ok(json!("Paid")));
    for (id, cents, why) in [(1, -250, "paid to account-2"), (2, 250, "received")] {
        let account = nest.by_id::<Account>(id).unwrap();
        assert_eq!(account.show().deadline(PATIENCE).await.unwrap().cents, 10_000 + cents);
        let ledger = LogReader::<Line>::new(&account, "ledger").from(0, 9).await.unwrap();
        assert_eq!(json!(ledger.items), json!([{ "cents": cents, "why": why }]));
    }
}

#[tokio::test]
async fn the_chat_has_its_line_and_the_key_of_its_command() {
    let folder = TempDir::new().unwrap();
    let nest = builder("chat", &folder).species::<Room>().local().await.unwrap();
    assert_eq!(say(&nest, "another text").await, Err(CallError::KeyReused));
    assert_eq!(say(&nest, "Grüße 🐦").await, Ok(true));
    let lines = chat_lines(&nest).await;
    assert_eq!(json!([lines[0]["text"], lines[1]]), json!(["Grüße 🐦", null]));
}

/// Jar 1 had 9 cents, and a call that puts 100 into it waits in the inbox.
#[tokio::test]
async fn jars_have_the_outcomes_of_their_transactions_and_take_their_waiting_call() {
    let folder = TempDir::new().unwrap();
    let nest = host(builder("jars", &folder)).local().await.unwrap();
    assert_eq!(jar(&nest, 1).at_least(100).until_some().deadline(PATIENCE).await, Ok(Ok(105)));
    assert_eq!(pour(&nest, "little", 4).await, Ok(Ok(4)));
    assert_eq!(pour(&nest, "much", 10).await, Ok(Err("overdrawn".into())));
    assert_eq!(jar(&nest, 2).at_least(0).deadline(PATIENCE).await, Ok(Ok(Some(4))));
}

fn bank(nest: Builder) -> Builder {
    nest.species::<Account>().view::<BalanceRow>()
}

fn rent(nest: &Flock, cents: i64) -> Transfer {
    let [payer, payee] = [1, 2].map(|id| nest.by_id::<Account>(id).unwrap());
    Transfer { key: "rent".into(), payer, payee, payee_id: 2, cents }
}

/// Makes the call of a socket's command with the id `a-1`, and returns whether the room has taken the line.
async fn say(nest: &Flock, text: &str) -> Result<bool, CallError> {
    let call = nest.bird::<Room>("room/lobby").unwrap().say("1".into(), "ada".into(), text.into());
    Ok(call.once("socket/a-1/ada").deadline(PATIENCE).await?.is_ok())
}

fn builder(flock: &str, folder: &TempDir) -> Builder {
    let path = folder.path().join("examples.db");
    std::fs::write(&path, include_bytes!("../../fixtures/examples-0.1.5.sqlite")).unwrap();
    Flock::builder(flock).store(format!("sqlite:{}", path.display()))
}
