//! Durable birds and the hooks for a bird's end, as users write them.

use std::cell::{Ref, RefMut};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use actix::prelude::*;
use flock_actix::{
    AsId, Awake, Bird, BirdName, BirdRef, ById, CallError, Due, Durable, DurableCall, Ending, Feed,
    Flock, Hatching, OldState, OnDemand, OutboxError, Remind, Reminder, RequestError, Retry,
    Schedule, Stored, StoredMap, Undelivered, bird,
};
use serde::{Deserialize, Serialize};

use crate::birds::Add;
use crate::{gives, is};

/// An account that never hatches, so that messages to it stay in the outbox.
pub(super) const BROKEN: u32 = 0;

/// Sends an amount to an account.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Pay(pub(super) u32, pub(super) u64);

#[derive(Clone, Debug, PartialEq, Eq, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Deposit(u64);

/// Adds an amount after this time.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct AddAfter(pub(super) Duration, pub(super) u64);

/// Asks for all amounts that were added.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<u64>")]
pub(super) struct Amounts;

pub(super) struct Account {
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
        is::<Result<(), OutboxError>>(self.total.send(&to, Deposit(amount))).expect("it has room");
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
        let Undelivered { to, message, may_have_arrived, why, .. } = back;
        let _: (BirdName, Deposit, bool, String) = (to, message, may_have_arrived, why);
    }
}

impl Handler<AddAfter> for Account {
    type Result = ();

    fn handle(&mut self, AddAfter(time, amount): AddAfter, _: &mut Context<Self>) {
        let set: Result<(), RequestError> = self.total.remind_with("add", time, &amount);
        set.expect("the reminder is valid");
    }
}

impl Handler<Due<u64>> for Account {
    type Result = Result<(), Retry>;

    fn handle(&mut self, due: Due<u64>, ctx: &mut Context<Self>) -> Self::Result {
        let Due { name, due, every, attempt, value, .. } = due;
        let _: (String, SystemTime, Option<Duration>, u32) = (name, due, every, attempt);
        self.handle(Add(value), ctx);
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
pub(super) struct Vault(Stored<u64>);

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

/// A bird that saves its state elsewhere.
struct Saver;

bird!(Saver, rehatches {});

impl Actor for Saver {
    type Context = Context<Self>;
}

impl Bird for Saver {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }

    fn will_end(&mut self, _: Ending, _: &mut Context<Self>) {}

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

implement!(Account => Durable, OnDemand);
implement!(u32, &u32 => AsId<u32>);
implement!(String, &String, &str => AsId<String>);

fn state(mut state: Stored<u64>, time: SystemTime) {
    let _: fn(&Stored<u64>) -> Ref<'_, u64> = Stored::read;
    let _: fn(&mut Stored<u64>) -> RefMut<'_, u64> = Stored::write;
    let _: fn(&mut Stored<u64>, &str) = Stored::cancel_reminder;
    let _: fn(&Stored<u64>) -> Vec<Reminder> = Stored::reminders;
    let _: fn(&Stored<u64>) -> usize = Stored::outbox_len;
    let _: fn(&mut Stored<u64>) = Stored::delete;
    let _: [Result<(), RequestError>; 3] = [
        state.remind("a", time),
        state.remind("a", Duration::ZERO),
        state.remind("a", Schedule::at(time).every(Duration::MAX)),
    ];
    // The future must not borrow from the state.
    let committed = state.committed();
    drop(state);
    gives::<Result<(), CallError>>(committed);
}

const fn at_compile_time(old: &OldState, time: SystemTime) -> (u32, [Schedule; 2]) {
    (old.version(), [Schedule::at(time), Schedule::after(Duration::ZERO)])
}

fn map(mut map: StoredMap<String, u8>) {
    is::<Ref<'_, BTreeMap<String, u8>>>(map.read());
    is::<Option<RefMut<'_, u8>>>(map.get_mut("key"));
    is::<[Option<u8>; 2]>([map.insert("key".into(), 1), map.remove("key")]);
    let _: fn(&mut StoredMap<String, u8>) = StoredMap::clear;
}

fn calls(account: &BirdRef<Account>) {
    let add = || account.send(Add(1));
    let _: [DurableCall<u64>; 3] = [add().once("a"), add().once([1]), add().once(String::new())];
    gives::<Result<u64, CallError>>(is::<DurableCall<u64>>(add().fresh()).deadline(Duration::MAX));
}

fn others() -> [Retry; 3] {
    let _: fn(&Awake) = Awake::touch;
    let _: fn(Remind, &u64) -> Remind = Remind::with::<u64>;
    let _: fn(&Retry) -> &str = Retry::reason;
    ["why".into(), anyhow::anyhow!("why").into(), CallError::TimedOut.into()]
}
