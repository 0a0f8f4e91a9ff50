//! A species with a feed, a method for the inbox, a job with a checkpoint, and a view with indexes.

use std::time::Duration;

use flock_actix::Builder;
use flock_actix::calls::CallError;
use flock_actix::jobs::{Attempt, AttemptError, CheckpointType, Job};
use flock_actix::prelude::*;
use flock_actix::transactions::Transact as _;
use flock_actix::views::{ViewRow, view};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Weigh;

impl Job for Weigh {
    type Output = ();

    const CHECKPOINT: CheckpointType = CheckpointType::of::<u32>();

    async fn run(self, _: Attempt) -> Result<(), AttemptError> {
        Err(AttemptError::retry_after(Duration::from_hours(1), "broken"))
    }
}

#[derive(Hatch)]
pub(crate) struct Jar {
    cents: Stored<i64>,
}

impl Publishes for Jar {
    type Event = i64;
    type Presence = ();
}

#[species("jar", id = u32, jobs(Weigh))]
impl Jar {
    #[message(inbox)]
    pub(crate) fn put(&mut self, cents: i64) -> Result<i64, String> {
        *self.cents.write() += cents;
        self.at_least(0)?.ok_or("overdrawn".into())
    }

    pub(crate) fn at_least(&self, cents: i64) -> Result<Option<i64>, String> {
        Ok(Some(*self.cents.read()).filter(|it| *it >= cents))
    }

    pub(crate) fn weigh(&mut self) {
        self.cents.run("weigh", Weigh).expect("it starts");
    }
}

#[derive(Serialize, Deserialize)]
enum Level {
    Empty,
    Filled,
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Content {
    #[key]
    id: u32,
    cents: i64,
    #[view_row(text)]
    level: Level,
    #[view_row(json)]
    level_as_json: Level,
}

#[view("jars", of = Jar, index(level), index(cents, id))]
fn jars(id: u32, cents: &i64) -> Content {
    let level = || if *cents == 0 { Level::Empty } else { Level::Filled };
    Content { id, cents: *cents, level: level(), level_as_json: level() }
}

pub(crate) fn host(nest: Builder) -> Builder {
    nest.species::<Jar>().view::<Content>()
}

pub(crate) fn jar(nest: &Flock, id: u32) -> BirdRef<Jar> {
    nest.by_id(id).expect("a name")
}

/// Moves cents from jar 1 to jar 2, and returns what that one has then. It holds both for a moment, so that a
/// second transaction has to wait.
pub(crate) async fn pour(
    nest: &Flock,
    key: &str,
    cents: i64,
) -> Result<Result<i64, String>, CallError> {
    let [from, to] = [1, 2].map(|id| jar(nest, id));
    let transaction = from.transaction("pour", key, &cents).with(&to);
    let poured = transaction.deadline(Duration::from_secs(60)).run(async |tx| {
        let total = tx.call(to.put(cents)).await?;
        tokio::time::sleep(Duration::from_millis(20)).await;
        tx.call(from.put(-cents)).await.map(|_| total)
    });
    poured.await
}

/// Makes a transaction wait for jar 1. Two that begin together may share a round instead, and wait for nothing.
pub(crate) async fn contend(nest: &Flock) {
    let jar = jar(nest, 1);
    let held = tokio::sync::Notify::new();
    let hold = async |key: &str| {
        let transaction = jar.transaction("hold", key, &()).deadline(Duration::from_secs(60));
        let outcome = transaction.run(async |tx| {
            let cents = tx.call(jar.put(0)).await;
            held.notify_one();
            tokio::time::sleep(Duration::from_millis(100)).await;
            cents
        });
        outcome.await.expect("it ends").expect("it commits");
    };
    tokio::join!(hold("first"), async {
        held.notified().await;
        hold("second").await;
    });
}
