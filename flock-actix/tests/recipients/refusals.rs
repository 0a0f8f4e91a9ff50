//! Where a recipient is refused, and what a durable bird may do with one.

use std::time::Duration;

use actix::Recipient;
use flock_actix::prelude::*;
use flock_actix::state::Undelivered;
use flock_actix::testing::TestFlock;
use serde::{Deserialize, Serialize};

use crate::common::*;
use crate::recipients::actors::*;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Contacts(#[serde(with = "flock_actix::recipient")] Vec<Recipient<Line>>);

#[derive(Hatch)]
struct Keeper {
    state: Stored<Contacts>,
    map: StoredMap<u8, Contacts>,
    flock: Flock,
}

#[species("keeper", id = u64)]
impl Keeper {
    #[message(type = Greet)]
    pub(crate) fn greet(&mut self, contacts: Contacts) {
        contacts.0[0].do_send(line(0));
    }

    pub(crate) fn echo(&mut self, contacts: Contacts) -> Contacts {
        contacts
    }

    pub(crate) fn in_state(&mut self, contacts: Contacts) {
        *self.state.write() = contacts;
    }

    pub(crate) fn in_map(&mut self, contacts: Contacts) {
        self.map.insert(1, contacts);
    }

    pub(crate) fn in_outbox(&mut self, contacts: Contacts) -> Result<(), MethodError> {
        Ok(self.state.send(&self.flock.by_id::<Self>(2)?, Greet { contacts })?)
    }

    pub(crate) fn in_reminder(&mut self, contacts: Contacts) -> Result<(), MethodError> {
        Ok(self.state.remind_with("later", Duration::from_secs(1), &contacts)?)
    }

    fn on_due(&mut self, _due: Due<Contacts>) {}

    fn on_return(&mut self, _back: Undelivered<Greet>) {}
}

#[derive(Hatch)]
struct Started(#[hatch(args)] Contacts);

#[species("started", in_memory, args = Contacts)]
impl Started {
    pub(crate) fn count(&self) -> usize {
        self.0.0.len()
    }
}

#[track_caller]
fn assert_refused(outcome: impl std::fmt::Debug) {
    let outcome = format!("{outcome:?}");
    assert!(outcome.contains("a `Recipient` ends with its process"), "{outcome}");
}

#[simulated::test]
async fn a_recipient_is_refused_in_all_that_is_kept() {
    let flock = TestFlock::with(1, |nest| nest.species::<Keeper>().species::<Started>()).await;
    let session = Session::start();
    let contacts = || Contacts(vec![session.recipient()]);
    let keeper = flock.nest(0).by_id::<Keeper>(1).unwrap();
    assert_refused(keeper.in_state(contacts()).await);
    assert_refused(keeper.in_map(contacts()).await);
    assert_refused(keeper.in_outbox(contacts()).await);
    assert_refused(keeper.in_reminder(contacts()).await);
    assert_refused(keeper.echo(contacts()).once("key").await);
    assert_refused(flock.nest(0).start::<Started>("started", contacts()).await);
    assert_refused(serde_json::to_string(&contacts()));
    assert_refused(serde_json::from_str::<Contacts>(r#"[["nest-0", [1, 1], true]]"#));
}

#[simulated::test]
async fn a_durable_bird_takes_a_recipient_in_a_call_with_or_without_a_key() {
    let flock = TestFlock::with(2, |nest| nest.species::<Keeper>()).await;
    for nest in flock.nests() {
        let session = Session::start();
        let contacts = || Contacts(vec![session.recipient()]);
        let keeper = nest.by_id::<Keeper>(1).unwrap();
        assert_eq!(keeper.echo(contacts()).await.unwrap().0, contacts().0);
        for _ in 0..2 {
            in_time(keeper.greet(contacts()).once(nest.name())).await.unwrap();
        }
        session.hears(0..1).await;
    }
}
