//! The guide's birds and views.

use flock_actix::birds::Hatching;
use flock_actix::logs::StoredLog;
use flock_actix::state::StoredMap;
use flock_actix::views::{ViewRow, view};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use super::old_tables::OldTables;

#[derive(Default, Serialize, Deserialize)]
struct Money {
    cents: i64,
    sent: i64,
    received: i64,
}

#[derive(Serialize, Deserialize)]
struct Line {
    /// A transfer between birds has none.
    number: Option<i64>,
    cents: i64,
    why: String,
}

#[derive(Hatch)]
pub(super) struct Wallet {
    money: Stored<Money>,
    numbers: StoredMap<i64, ()>,
    #[hatch(log = "ledger")]
    ledger: StoredLog<Line>,
    flock: Flock,
}

#[species("wallet", id = i64)]
impl Wallet {
    async fn hatch(id: i64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut wallet = Self::fill(id, bird)?;
        if bird.is_first_of_its_name().await? {
            let old: &OldTables = bird.data()?;
            if let Some(cents) = old.cents(id).await? {
                wallet.money.write().cents = cents;
            }
            for (number, cents, why) in old.lines(id).await? {
                wallet.numbers.insert(number, ());
                wallet.ledger.push(Line { number: Some(number), cents, why });
            }
        }
        Ok(wallet)
    }

    #[message(inbox)]
    pub(crate) fn credit(&mut self, number: i64, cents: i64, why: String) {
        if self.numbers.insert(number, ()).is_none() {
            self.money.write().cents += cents;
            self.ledger.push(Line { number: Some(number), cents, why });
        }
    }

    /// Only makes the bird hatch.
    #[message(inbox)]
    pub(crate) fn take_over(&self) {}

    pub(crate) fn pay(&mut self, to: i64, cents: i64) -> Result<(), MethodError> {
        self.money.write().cents -= cents;
        self.money.write().sent += cents;
        self.ledger.push(Line { number: None, cents: -cents, why: "sent".into() });
        Ok(self.money.deliver(&self.flock.by_id::<Self>(to)?, Receive { cents })?)
    }

    #[message(type = Receive)]
    fn receive(&mut self, cents: i64) {
        self.money.write().cents += cents;
        self.money.write().received += cents;
        self.ledger.push(Line { number: None, cents, why: "received".into() });
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Balance {
    #[key]
    id: i64,
    cents: i64,
    on_its_way: i64,
}

#[view("balances", of = Wallet, index(id))]
fn balances(id: i64, money: &Money) -> Balance {
    Balance { id, cents: money.cents, on_its_way: money.sent - money.received }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Ledger {
    #[key]
    wallet: i64,
    #[key]
    position: u64,
    number: Option<i64>,
    cents: i64,
    why: String,
}

#[view("ledger", of = Wallet, log = "ledger", index(wallet))]
fn ledger(wallet: i64, position: u64, line: &Line) -> Ledger {
    Ledger { wallet, position, number: line.number, cents: line.cents, why: line.why.clone() }
}

#[derive(Hatch)]
pub(super) struct Card {
    points: Stored<i64>,
}

#[species("card", id = i64)]
impl Card {
    #[message(inbox)]
    pub(crate) fn earn(&mut self, points: i64) {
        *self.points.write() += points;
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
pub(super) struct Points {
    #[key]
    id: i64,
    points: i64,
}

#[view("cards", of = Card)]
fn cards(id: i64, points: &i64) -> Points {
    Points { id, points: *points }
}
