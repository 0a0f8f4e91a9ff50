//! A species whose state, maps and log are tables, and which expects users.

use std::time::Duration;

use flock_actix::calls::CallError;
use flock_actix::feeds::{Absent, Returned};
use flock_actix::logs::StoredLog;
use flock_actix::prelude::*;
use flock_actix::state::StoredMap;
use flock_actix::transactions::{Taken, Transact as _};
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};

use crate::PATIENCE;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Level {
    Amateur,
}

#[derive(Serialize, Deserialize, Table)]
#[table("clubs", of = Club, index(town))]
#[table(list(ByTown = (town, fee)))]
pub(crate) struct Charter {
    town: Option<String>,
    #[table(name = fee)]
    cents: i64,
    #[table(text)]
    level: Level,
    #[table(json)]
    level_as_json: Level,
    #[table(skip)]
    password: String,
}

#[derive(Serialize, Deserialize, Table)]
#[table("members", of = Club, map)]
#[table("guests", of = Club, map = "guests", row = Guest, id = club, key = guest)]
pub(crate) struct Person {
    is_away: bool,
}

#[derive(Serialize, Deserialize, Table)]
#[table("minutes", of = Club, log = "minutes")]
pub(crate) struct Minute {
    topic: String,
}

#[derive(Hatch)]
pub(crate) struct Club {
    charter: Stored<Option<Charter>>,
    members: StoredMap<String, Person>,
    #[hatch(map = "guests")]
    guests: StoredMap<String, Person>,
    #[hatch(log = "minutes")]
    minutes: StoredLog<Minute>,
    feed: Feed<Self>,
}

impl Publishes for Club {
    type Event = ();
    type Presence = ();
}

#[species("club", id = u32)]
impl Club {
    pub(crate) fn open(&mut self, town: String) {
        *self.charter.write() = Some(Charter {
            town: Some(town),
            cents: 500,
            level: Level::Amateur,
            level_as_json: Level::Amateur,
            password: "secret".into(),
        });
        self.members.insert("ada".into(), Person { is_away: false });
        self.guests.insert("bob".into(), Person { is_away: false });
        self.minutes.push(Minute { topic: "opening".into() });
    }

    pub(crate) fn invite(&mut self, user: String) -> Result<(), MethodError> {
        Ok(self.feed.expect(&user, Duration::from_secs(5))?)
    }

    #[message(type = IsAway)]
    pub(crate) fn is_away(&self, user: String) -> bool {
        self.members.read().get(&user).is_some_and(|member| member.is_away)
    }

    fn absent(&mut self, due: Due<Absent>) {
        self.members.insert(due.value.user, Person { is_away: true });
    }

    fn returned(&mut self, due: Due<Returned>) {
        self.members.insert(due.value.user, Person { is_away: false });
    }
}

pub(crate) fn club(nest: &Flock, id: u32) -> BirdRef<Club> {
    nest.by_id(id).expect("a name")
}

/// Opens the only club of a town. The transaction names only club 0, and finds the other.
pub(crate) async fn open(
    nest: &Flock,
    id: u32,
    town: &str,
) -> Result<Result<(), Taken>, CallError> {
    let transaction = club(nest, 0).transaction("open", id.to_string(), town).deadline(PATIENCE);
    let opened = transaction.run(async |tx| {
        tx.call(club(nest, id).open(town.into())).await;
        tx.claim("town", town, id).await
    });
    opened.await
}
