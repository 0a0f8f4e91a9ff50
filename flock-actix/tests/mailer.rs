//! `Mailer`, a bird whose `hatch` needs a database and whose reminders need a mail server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use actix::prelude::*;
use flock_actix::birds::{ById, HatchWhy};
use flock_actix::calls::Chirp;
use flock_actix::reminders::{Reminder, Reminders};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};

use crate::common::wait_until;

/// Mailers with this id or a greater one hatch without the database.
pub(crate) const CUSTOMER: u32 = 10_000;

/// What the mailers of one test share.
#[derive(Clone, Default)]
pub(crate) struct Office(Arc<Mutex<Desk>>);

#[derive(Default)]
pub(crate) struct Desk {
    /// While this is set, hatches wait.
    pub(crate) database_hangs: bool,
    /// While this is set, the handler of a reminder panics.
    pub(crate) mail_fails: bool,
    pub(crate) hatches: Vec<(u32, HatchWhy)>,
    /// How often each reminder has reached its handler.
    pub(crate) tries: BTreeMap<String, u32>,
    pub(crate) sent: Vec<String>,
}

impl Office {
    pub(crate) fn with<R>(&self, read: impl FnOnce(&mut Desk) -> R) -> R {
        read(&mut self.0.lock().expect("no panic under the lock"))
    }

    pub(crate) async fn until(&self, holds: impl Fn(&Desk) -> bool) {
        wait_until("the office reaches the state", async || self.with(|state| holds(state))).await;
    }

    pub(crate) fn nest(&self, nest: Builder) -> Builder {
        nest.species::<Mailer>().data(self.clone())
    }
}

pub(crate) async fn mailers(
    nests: usize,
    describe: impl Fn(Builder) -> Builder + Send + Sync + 'static,
) -> (TestFlock, Office) {
    let office = Office::default();
    let shared = office.clone();
    (TestFlock::with(nests, move |nest| describe(shared.nest(nest))).await, office)
}

pub(crate) async fn chirp(nest: &Flock, id: u32) {
    nest.by_id::<Mailer>(id).expect("a name").send(Chirp).await.expect("it answers");
}

pub(crate) async fn remind(nest: &Flock, id: u32, name: &str, at: SystemTime) {
    let mailer = nest.by_id::<Mailer>(id).expect("a name");
    mailer.send(Set(name.to_owned(), at)).await.expect("it is set");
}

pub(crate) struct Mailer(Office, Reminders);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
struct Set(String, SystemTime);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(crate) struct Panic;

bird!(Mailer as "mailer" { Set, Panic, Reminder });

impl Actor for Mailer {
    type Context = Context<Self>;
}

impl Bird for Mailer {
    type Args = u32;
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let office = bird.data::<Office>()?.clone();
        office.with(|state| state.hatches.push((id, bird.why())));
        office.until(|state| !state.database_hangs || id >= CUSTOMER).await;
        Ok(Self(office, bird.reminders()))
    }
}

impl ById for Mailer {
    const PREFIX: &str = "mailer-";
}

impl Handler<Set> for Mailer {
    type Result = ResponseFuture<()>;
    fn handle(&mut self, Set(name, at): Set, _: &mut Context<Self>) -> Self::Result {
        let set = self.1.remind(name, at);
        Box::pin(async { set.await.expect("the reminder is set") })
    }
}

impl Handler<Panic> for Mailer {
    type Result = ();
    fn handle(&mut self, _: Panic, _: &mut Context<Self>) {
        panic!("on purpose");
    }
}

/// A reminder whose name begins with `late` is sent in a second turn.
impl Handler<Reminder> for Mailer {
    type Result = ResponseActFuture<Self, ()>;
    fn handle(&mut self, Reminder { name, .. }: Reminder, _: &mut Context<Self>) -> Self::Result {
        self.0.with(|state| *state.tries.entry(name.clone()).or_default() += 1);
        if name.starts_with("late") {
            let turn = tokio::task::yield_now().into_actor(self);
            return Box::pin(turn.map(|(), mailer, _| mailer.send(name)));
        }
        self.send(name);
        Box::pin(fut::ready(()))
    }
}

impl Mailer {
    fn send(&self, name: String) {
        assert!(!self.0.with(|state| state.mail_fails), "the mail server is away, on purpose");
        self.0.with(|state| state.sent.push(name));
    }
}
