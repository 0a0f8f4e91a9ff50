//! Durable species that are written with `bird!` and handlers.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::reminders::{Due, Retry};
use flock_actix::state::{OldState, StoredMap, Undelivered};
use flock_actix::{Bird, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::species::room::Add;

/// An account that never hatches, so that messages to it stay in the outbox.
pub(crate) const BROKEN: u32 = 0;

/// Sends an amount to an account.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Pay(pub(crate) u32, pub(crate) u64);

#[derive(Clone, Debug, PartialEq, Eq, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Deposit(u64);

/// Adds an amount after this time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct AddAfter(pub(crate) Duration, pub(crate) u64);

/// Asks for all amounts that were added.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
pub(crate) struct Amounts;

pub(crate) struct Account {
    total: Stored<u64>,
    /// Each amount, by the total that it has led to.
    amounts: StoredMap<u64, u64>,
    feed: Feed<Self>,
    flock: Flock,
}

bird!(Account as "account", durable {
    Add, Pay, Deposit, AddAfter, Amounts, Due<u64> as "due", Undelivered<Deposit> as "refund"
});

impl Actor for Account {
    type Context = Context<Self>;
}

impl Publishes for Account {
    type Event = u64;
    type Presence = u8;
}

impl ById for Account {
    const PREFIX: &str = "account-";
}

impl Bird for Account {
    type Args = u32;

    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(id != BROKEN, "this account is broken");
        let (total, amounts, feed) = (bird.state()?, bird.map()?, bird.feed()?);
        Ok(Self { total, amounts, feed, flock: bird.flock() })
    }
}

impl Handler<Add> for Account {
    type Result = u64;

    fn handle(&mut self, Add(amount): Add, _: &mut Context<Self>) -> u64 {
        *self.total.write() += amount;
        let total = *self.total.read();
        self.amounts.insert(total, amount);
        self.feed.publish(&amount);
        total
    }
}

impl Handler<Pay> for Account {
    type Result = ();

    fn handle(&mut self, Pay(to, amount): Pay, _: &mut Context<Self>) {
        let to = self.flock.by_id::<Self>(to).expect("a name");
        self.total.send(&to, Deposit(amount)).expect("it has room");
    }
}

impl Handler<Deposit> for Account {
    type Result = ();

    fn handle(&mut self, Deposit(amount): Deposit, ctx: &mut Context<Self>) {
        self.handle(Add(amount), ctx);
    }
}

impl Handler<Undelivered<Deposit>> for Account {
    type Result = ();

    fn handle(&mut self, back: Undelivered<Deposit>, _: &mut Context<Self>) {
        *self.total.write() += back.message.0;
    }
}

impl Handler<AddAfter> for Account {
    type Result = ();

    fn handle(&mut self, AddAfter(time, amount): AddAfter, _: &mut Context<Self>) {
        self.total.remind_with("add", time, &amount).expect("the reminder is valid");
    }
}

impl Handler<Due<u64>> for Account {
    type Result = Result<(), Retry>;

    fn handle(&mut self, due: Due<u64>, ctx: &mut Context<Self>) -> Self::Result {
        self.handle(Add(due.value), ctx);
        Ok(())
    }
}

impl Handler<Amounts> for Account {
    type Result = Vec<u64>;

    fn handle(&mut self, Amounts: Amounts, _: &mut Context<Self>) -> Vec<u64> {
        self.amounts.read().values().copied().collect()
    }
}

/// A durable bird that hides its state.
pub(crate) struct Vault(Stored<u64>);

bird!(Vault as "vault", durable, fenced {});

impl Actor for Vault {
    type Context = Context<Self>;
}

impl Bird for Vault {
    type Args = ();
    const SHOWS_STATE: bool = false;

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        let mut secret = bird.state_with(2_u32, |old: Option<OldState>| match old {
            Some(old) => old.decode::<u32>().map(u64::from),
            None => Ok(0),
        })?;
        *secret.write() += 1;
        Ok(Self(secret))
    }
}
