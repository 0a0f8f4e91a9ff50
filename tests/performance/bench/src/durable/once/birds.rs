//! The bird of the bench `once`: an account with a state of 1 KiB, an outbox and a map.

use std::ops::Range;

use actix::prelude::*;
use flock_actix::{Bird, BirdRef, ById, Hatching, Stored, StoredMap, Undelivered, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::UnboundedSender;

use crate::durable::birds::{Add, State};

/// Told whenever a deposit is committed.
pub(super) type Arrivals = UnboundedSender<()>;

pub(super) struct Account {
    state: Stored<State>,
    lines: StoredMap<u64, String>,
    arrivals: Arrivals,
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Pay(pub(super) BirdRef<Account>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Deposit;

/// Adds an entry of 100 bytes for each number, at a random place. The answer is the size of the map.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Insert(pub(super) Range<u64>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(super) struct Remove(pub(super) u64);

bird!(Account as "account", durable { Add, Pay, Deposit, Insert, Remove, Undelivered<Deposit> as "refund" });

impl Actor for Account {
    type Context = Context<Self>;
}

impl ById for Account {
    const PREFIX: &str = "account-";
}

impl Bird for Account {
    type Args = u64;

    async fn hatch(_: u64, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self {
            state: bird.state()?,
            lines: bird.map()?,
            arrivals: bird.data::<Arrivals>()?.clone(),
        })
    }
}

impl Handler<Add> for Account {
    type Result = u64;

    fn handle(&mut self, _: Add, _: &mut Context<Self>) -> u64 {
        self.state.write().add()
    }
}

impl Handler<Pay> for Account {
    type Result = ();

    fn handle(&mut self, Pay(payee): Pay, _: &mut Context<Self>) {
        self.state.send(&payee, Deposit).expect("the outbox has room");
        self.state.write().add();
    }
}

impl Handler<Deposit> for Account {
    type Result = ();

    fn handle(&mut self, _: Deposit, _: &mut Context<Self>) {
        self.state.write().add();
        let (committed, arrivals) = (self.state.committed(), self.arrivals.clone());
        actix::spawn(async move { committed.await.map(|()| arrivals.send(())) });
    }
}

impl Handler<Undelivered<Deposit>> for Account {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Deposit>, _: &mut Context<Self>) {
        eprintln!("a deposit has come back: {}", back.why);
    }
}

impl Handler<Insert> for Account {
    type Result = u64;

    fn handle(&mut self, Insert(numbers): Insert, _: &mut Context<Self>) -> u64 {
        numbers.for_each(|number| drop(self.lines.insert(place(number), "x".repeat(100))));
        self.lines.read().len() as u64
    }
}

impl Handler<Remove> for Account {
    type Result = u64;

    fn handle(&mut self, Remove(number): Remove, _: &mut Context<Self>) -> u64 {
        self.lines.remove(&place(number));
        self.lines.read().len() as u64
    }
}

const fn place(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
