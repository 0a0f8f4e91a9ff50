//! What format 2 has added opens in this build, whole: maps, outboxes, returns and receipts.
//!
//! The files in `fixtures` never change. Each holds what `fill` wrote when its format was new.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::{ById, Gone};
use flock_actix::calls::CallError;
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::watching::Event;
use flock_actix::{Bird, BirdRef, Flock, Hatching, Stored, bird};
use harness::{PATIENCE, TempDir};
use serde::{Deserialize, Serialize};

use crate::helpers::{FLOCK, clock_at, postgres, until};

/// When the fixtures were written, in seconds since 1970. Their letters must not seem too old.
const WRITTEN_AT: u64 = 1_798_286_400;

/// Whether the guest `ill` can hatch.
struct IsCured(bool);

struct Guest {
    got: Stored<Vec<String>>,
    bills: StoredMap<(String, u8), Option<Option<u128>>>,
    flock: Flock,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u8")]
enum Act {
    Fill(BTreeMap<String, f64>),
    Send(String, String),
    SendAndStop(String, String),
    SendAndDelete(String, String),
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Card(String);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Account")]
struct Show;

type Account = (Vec<String>, Vec<((String, u8), Option<Option<u128>>)>, usize);

bird!(Guest as "guest-2", durable { Act, Card, Show, Undelivered<Card> as "card-back" });

impl Actor for Guest {
    type Context = Context<Self>;
}

impl ById for Guest {
    const PREFIX: &str = "g-";
}

impl Bird for Guest {
    type Args = String;

    async fn hatch(name: String, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(name != "nobody", Gone);
        anyhow::ensure!(name != "ill" || bird.data::<IsCured>()?.0, "the guest is ill");
        Ok(Self { got: bird.state()?, bills: bird.map()?, flock: bird.flock() })
    }
}

impl Handler<Act> for Guest {
    type Result = u8;

    fn handle(&mut self, act: Act, ctx: &mut Context<Self>) -> u8 {
        match &act {
            Act::Fill(_) => {
                self.bills.insert(("Köfferchen 🧳".into(), 2), Some(None));
                self.bills.insert(("a".into(), 1), Some(Some(u128::MAX)));
                self.got.write().push("filled".into());
            }
            Act::Send(to, text) | Act::SendAndStop(to, text) | Act::SendAndDelete(to, text) => {
                self.got.send(&guest(&self.flock, to), Card(text.clone())).unwrap();
            }
        }
        match act {
            Act::SendAndStop(..) => ctx.stop(),
            Act::SendAndDelete(..) => self.got.delete(),
            _ => {}
        }
        42
    }
}

impl Handler<Card> for Guest {
    type Result = ();

    fn handle(&mut self, Card(text): Card, _: &mut Context<Self>) {
        self.got.write().push(text);
    }
}

impl Handler<Undelivered<Card>> for Guest {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Card>, _: &mut Context<Self>) {
        self.got.write().push(format!("{} is back from {}", back.message.0, back.to));
    }
}

impl Handler<Show> for Guest {
    type Result = MessageResult<Show>;

    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self::Result {
        let bills = self.bills.read().clone().into_iter().collect();
        MessageResult((self.got.read().clone(), bills, self.got.outbox_len()))
    }
}

fn guest(nest: &Flock, name: &str) -> BirdRef<Guest> {
    nest.by_id::<Guest>(name.to_owned()).unwrap()
}

async fn nest(url: &str, is_cured: bool, later: u64) -> Flock {
    let clock = clock_at(WRITTEN_AT + later);
    let nest = Flock::builder(FLOCK).store(url).clock(&clock).data(IsCured(is_cured));
    nest.keep_keys_for(Duration::MAX).species::<Guest>().local().await.unwrap()
}

fn weights(weight: f64) -> Act {
    Act::Fill([("bag".into(), weight)].into())
}

/// Writes a map, a key, letters of a live and of a deleted bird, and the return of a stopped one.
async fn fill(url: &str) {
    let nest = nest(url, false, 0).await;
    let mut events = nest.events();
    guest(&nest, "ada").send(weights(19.9)).once("first").await.unwrap();
    for (name, act) in [
        ("ada", Act::Send("ill".into(), "get well".into())),
        ("deleted", Act::SendAndDelete("ill".into(), "farewell".into())),
        ("stopped", Act::SendAndStop("nobody".into(), "hello".into())),
    ] {
        guest(&nest, name).send(act).deadline(PATIENCE).await.unwrap();
    }
    let is_back =
        async { while !matches!(events.recv().await.unwrap(), Event::Undelivered { .. }) {} };
    tokio::time::timeout(PATIENCE, is_back).await.unwrap();
    nest.leave().await.unwrap();
}

async fn check(url: &str) {
    let nest = nest(url, true, 600).await;
    let show = async |name| guest(&nest, name).send(Show).deadline(PATIENCE).await.unwrap();
    until("both cards have arrived", async || {
        let mut cards = show("ill").await.0;
        cards.sort();
        cards == ["farewell", "get well"]
    })
    .await;
    until("the card is back", async || show("stopped").await.0 == ["hello is back from g-nobody"])
        .await;
    assert_eq!(guest(&nest, "ada").send(weights(19.9)).once("first").await, Ok(42));
    assert_eq!(
        guest(&nest, "ada").send(weights(20.0)).once("first").await,
        Err(CallError::KeyReused)
    );
    let bills =
        vec![(("Köfferchen 🧳".into(), 2), Some(None)), (("a".into(), 1), Some(Some(u128::MAX)))];
    let whole = (vec!["filled".to_owned()], bills, 0);
    until("the outbox is empty", async || show("ada").await == whole).await;
}

#[actix::test]
async fn a_sqlite_file_of_format_1_takes_what_format_2_adds() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("hotel.db");
    std::fs::write(&path, include_bytes!("fixtures/format-1.sqlite")).unwrap();
    let url = format!("sqlite:{}", path.display());
    fill(&url).await;
    check(&url).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_database_of_format_1_takes_what_format_2_adds() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-1.sql")).unwrap();
    fill(&server.url()).await;
    check(&server.url()).await;
}

#[actix::test]
async fn a_sqlite_file_of_format_2_opens() {
    let folder = TempDir::new().unwrap();
    let path = folder.path().join("hotel.db");
    std::fs::write(&path, include_bytes!("fixtures/format-2.sqlite")).unwrap();
    check(&format!("sqlite:{}", path.display())).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_database_of_format_2_opens() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-2.sql")).unwrap();
    check(&server.url()).await;
}
