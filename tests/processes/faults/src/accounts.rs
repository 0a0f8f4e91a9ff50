//! A durable species that pays through its outbox, and keeps its lines in a map.

use std::collections::BTreeMap;

use actix::prelude::*;
use flock_actix::birds::{ById, Gone};
use flock_actix::state::{StoredMap, Undelivered};
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::protocol::{ACCOUNTS, Book, Transfer};

pub(crate) struct Account {
    state: Stored<State>,
    /// The cents of each line, by the transfer's id and whether it is a payment.
    lines: StoredMap<(u64, bool), i64>,
    flock: Flock,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    cents: i64,
    out_of_order: u64,
    /// How many deposits have gone to each account, and have come from each.
    sent: BTreeMap<usize, u64>,
    received: BTreeMap<usize, u64>,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<(), String>")]
pub(crate) struct Pay(pub(crate) Transfer);

/// The number says how many deposits the payer has sent to this payee before.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Deposit(Transfer, u64);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Result<Book, String>")]
pub(crate) struct Show;

bird!(Account as "account", durable { Pay, Deposit, Show, Undelivered<Deposit> as "refund" });

impl Actor for Account {
    type Context = Context<Self>;
}

impl ById for Account {
    const PREFIX: &str = "account-";
}

impl Bird for Account {
    type Args = usize;

    async fn hatch(id: usize, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id < ACCOUNTS, Gone);
        Ok(Self { state: bird.state()?, lines: bird.map()?, flock: bird.flock() })
    }
}

impl Account {
    fn add_line(&mut self, id: u64, cents: i64) {
        self.state.write().cents += cents;
        let before = self.lines.read().get(&(id, cents < 0)).copied();
        self.lines.insert((id, cents < 0), before.unwrap_or(0) + cents);
    }
}

impl Handler<Pay> for Account {
    type Result = Result<(), String>;

    fn handle(&mut self, Pay(transfer): Pay, _: &mut Context<Self>) -> Self::Result {
        let payee = self.flock.by_id::<Self>(transfer.payee).map_err(|why| why.to_string())?;
        let before = self.state.read().sent.get(&transfer.payee).copied().unwrap_or(0);
        self.state.send(&payee, Deposit(transfer, before)).map_err(|why| why.to_string())?;
        self.state.write().sent.insert(transfer.payee, before + 1);
        self.add_line(transfer.id, -transfer.cents);
        Ok(())
    }
}

impl Handler<Deposit> for Account {
    type Result = ();

    fn handle(&mut self, Deposit(transfer, before): Deposit, _: &mut Context<Self>) {
        self.add_line(transfer.id, transfer.cents);
        let mut state = self.state.write();
        let received = state.received.insert(transfer.payer, before + 1).unwrap_or(0);
        state.out_of_order += u64::from(received != before);
    }
}

impl Handler<Undelivered<Deposit>> for Account {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Deposit>, _: &mut Context<Self>) {
        if !back.may_have_arrived {
            self.add_line(back.message.0.id, back.message.0.cents);
        }
    }
}

impl Handler<Show> for Account {
    type Result = Result<Book, String>;

    fn handle(&mut self, _: Show, _: &mut Context<Self>) -> Self::Result {
        let State { cents, out_of_order, .. } = *self.state.read();
        let lines = self.lines.read().iter().map(|((id, _), cents)| (*id, *cents)).collect();
        match self.state.outbox_len() {
            0 => Ok(Book { cents, out_of_order, lines }),
            count => Err(format!("the outbox has {count} messages")),
        }
    }
}
