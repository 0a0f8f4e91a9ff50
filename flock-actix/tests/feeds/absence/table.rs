//! A card table that notes what it hears of its players, and helpers that play at it.

use std::time::Duration;

use flock_actix::feeds::{Absent, Following, Returned};
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Hatching};
use serde::{Deserialize, Serialize};

use crate::bench::id_on;

/// This table expects "host" in each `hatch`.
pub(super) const HOSTED: u64 = u64::MAX;

#[derive(Hatch)]
pub(super) struct Table {
    state: Stored<State>,
    feed: Feed<Self>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    heard: Vec<String>,
    banned: String,
}

impl Publishes for Table {
    type Event = ();
    type Presence = ();
}

#[species("table", id = u64)]
impl Table {
    async fn hatch(id: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let mut table = Self::fill(id, bird)?;
        if id == HOSTED {
            table.feed.expect("host", secs(60))?;
        }
        Ok(table)
    }

    #[message(type = Enter)]
    pub(super) fn enter(&self, user: String) -> Result<(), String> {
        if self.state.read().banned == user { Err("banned".into()) } else { Ok(()) }
    }

    pub(super) fn ban(&mut self, user: String) {
        self.state.write().banned = user;
        self.feed.recheck_followers();
    }

    pub(super) fn seat(&mut self, user: String, seconds: u64) -> Result<(), MethodError> {
        Ok(self.feed.expect(&user, secs(seconds))?)
    }

    pub(super) fn swap(
        &mut self,
        old: String,
        new: String,
        fails: bool,
    ) -> Result<(), MethodError> {
        self.feed.stop_expecting(&old);
        self.seat(new, 30)?;
        if fails { Err("undone".into()) } else { Ok(()) }
    }

    pub(super) fn reminders(&self) -> usize {
        self.state.reminders().len()
    }

    pub(super) fn take_heard(&mut self) -> Vec<String> {
        std::mem::take(&mut self.state.write().heard)
    }

    fn absent(&mut self, due: Due<Absent>) -> Result<(), MethodError> {
        let user = due.value.user;
        self.state.write().heard.push(format!("-{user}"));
        match &*user {
            "flaky" if due.attempt < 3 => return Err("not yet".into()),
            "nagged" => self.feed.expect(&user, secs(30))?,
            "dropped" => self.feed.stop_expecting(&user),
            _ => {}
        }
        Ok(())
    }

    fn returned(&mut self, due: Due<Returned>) -> Result<(), MethodError> {
        self.state.write().heard.push(format!("+{}", due.value.user));
        if due.value.user == "shy" && due.attempt < 5 { Err("not yet".into()) } else { Ok(()) }
    }
}

/// The same species in a build that has no method for absences.
#[derive(Hatch)]
pub(super) struct OldTable {
    _state: Stored<State>,
    feed: Feed<Self>,
}

impl Publishes for OldTable {
    type Event = ();
    type Presence = ();
}

#[species("table", id = u64)]
impl OldTable {
    pub(super) fn enter(&self, _user: String) -> Result<(), String> {
        Ok(())
    }

    pub(super) fn try_to_seat(&mut self) -> Result<(), MethodError> {
        Ok(self.feed.expect("ada", secs(30))?)
    }
}

pub(super) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A table without followers soon sleeps.
pub(super) fn with_tables(nest: Builder) -> Builder {
    nest.species::<Table>().idle_after::<Table>(Duration::from_millis(500))
}

pub(super) struct Game {
    pub(super) flock: TestFlock,
    pub(super) id: u64,
}

impl Game {
    /// The table runs on nest 0.
    pub(super) async fn on(nests: usize) -> Self {
        let flock = TestFlock::with(nests, with_tables).await;
        // Nests that have just started give users more time.
        flock.advance(secs(60)).await;
        Self { id: id_on::<Table>(flock.nest(0)), flock }
    }

    pub(super) fn table(&self) -> BirdRef<Table> {
        self.flock.nests().last().unwrap().by_id(self.id).unwrap()
    }

    pub(super) async fn seat(&self, user: &str, seconds: u64) {
        self.table().seat(user.into(), seconds).await.unwrap().unwrap();
    }

    pub(super) async fn tab(
        &self,
        nest: usize,
        user: &str,
    ) -> Following<Result<(), String>, (), ()> {
        let table = self.flock.nest(nest).by_id::<Table>(self.id).unwrap();
        table.follow(Enter { user: user.into() }).present_as(user, ()).await.unwrap()
    }

    /// What the table has heard since the last call, as in `-ada +ada`.
    pub(super) async fn heard(&self) -> String {
        self.table().take_heard().await.unwrap().join(" ")
    }

    /// The same, after the clock was advanced.
    pub(super) async fn after(&self, seconds: u64) -> String {
        assert_eq!(self.flock.advance(secs(seconds)).await.overdue, [""; 0]);
        self.heard().await
    }

    /// The same, after the nests were left to themselves.
    pub(super) async fn after_waiting(&self, seconds: u64) -> String {
        tokio::time::sleep(secs(seconds)).await;
        self.heard().await
    }
}
