//! A durable bird with a state, a map and a reminder, and the flocks of these tests.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::reminders::Reminder;
use flock_actix::state::StoredMap;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use serde::{Deserialize, Serialize};

use crate::common::{Counter, PATIENCE, names, start_all};
use crate::fixtures::TOKEN;

pub(super) struct Diary {
    count: Stored<u64>,
    lines: StoredMap<u64, String>,
}

/// Adds a line. The answer has all lines.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Vec<String>")]
pub(super) struct Note(pub(super) String);

/// Panics with this text.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Scream(pub(super) String);

bird!(Diary as "diary", durable { Note, Scream, Reminder });

impl Actor for Diary {
    type Context = Context<Self>;
}

impl ById for Diary {
    const PREFIX: &str = "diary-";
}

impl Bird for Diary {
    type Args = String;

    async fn hatch(_: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { count: bird.state()?, lines: bird.map()? })
    }
}

impl Handler<Note> for Diary {
    type Result = Vec<String>;

    fn handle(&mut self, Note(line): Note, _: &mut Context<Self>) -> Vec<String> {
        self.count.remind("look back", Duration::from_hours(24)).unwrap();
        *self.count.write() += 1;
        self.lines.insert(*self.count.read(), line);
        self.lines.read().values().cloned().collect()
    }
}

impl Handler<Scream> for Diary {
    type Result = ();

    fn handle(&mut self, Scream(text): Scream, _: &mut Context<Self>) {
        panic!("{text}")
    }
}

impl Handler<Reminder> for Diary {
    type Result = ();

    fn handle(&mut self, _: Reminder, _: &mut Context<Self>) {}
}

pub(super) async fn note(nest: &Flock, id: &str, line: &str) -> Vec<String> {
    nest.by_id::<Diary>(id).unwrap().send(Note(line.into())).deadline(PATIENCE).await.unwrap()
}

/// Grounds the diary.
pub(super) async fn scream(nest: &Flock, id: &str, text: &str) {
    nest.by_id::<Diary>(id).unwrap().send(Scream(text.into())).await.unwrap_err();
}

/// A nest with a page, on which a bird is grounded at its first crash.
pub(super) fn operated(nest: Builder) -> Builder {
    let nest = nest.species::<Counter>().species::<Diary>().restarts(0, PATIENCE);
    let nest = nest.revive_after(std::time::Duration::ZERO);
    nest.http("127.0.0.1:0").http_token(TOKEN).app_version("4.2")
}

pub(super) async fn three_nests(birds: usize) -> TestFlock {
    let flock = TestFlock::with(3, operated).await;
    start_all(flock.nest(0), &names("user", birds)).await;
    flock.one_life_each(birds, PATIENCE).await;
    flock
}
