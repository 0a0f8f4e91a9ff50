//! `MeterBird`: a durable bird with logs, a method for the inbox, and jobs with limits, from version 0.1.4 on.
//! This code runs in the nest under test.

use std::ops::Range;
use std::time::{Duration, SystemTime};

#[cfg(feature = "since-0-1-5")]
use flock_actix::BirdRef;
#[cfg(feature = "since-0-1-5")]
use flock_actix::feeds::{Feed, Publishes};
use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::nests::NestName;
#[cfg(feature = "since-0-1-5")]
use flock_actix::transactions::Transact as _;
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[cfg(feature = "since-0-1-5")]
use crate::protocol::Shared;
use crate::protocol::{MeterCommand, Metered};

const PATIENCE: Duration = Duration::from_secs(40);

/// No test writes more items to a log.
const PAGE: usize = 100;

#[derive(Serialize, Deserialize)]
struct Narrow;

impl Job for Narrow {
    type Output = Range<SystemTime>;

    const POLICY: JobPolicy = JobPolicy::new().at_once_in_flock(2);

    async fn run(self, _: Attempt) -> Result<Self::Output, AttemptError> {
        let begun = SystemTime::now();
        tokio::time::sleep(Duration::from_millis(100)).await;
        Ok(begun..SystemTime::now())
    }
}

#[derive(Serialize, Deserialize)]
struct Paced;

impl Job for Paced {
    type Output = SystemTime;

    const POLICY: JobPolicy =
        JobPolicy::new().rate(10, Duration::from_secs(1)).rate_per_key(5, Duration::from_secs(1));

    async fn run(self, _: Attempt) -> Result<SystemTime, AttemptError> {
        Ok(SystemTime::now())
    }
}

#[derive(Hatch)]
pub(crate) struct MeterBird {
    state: Stored<()>,
    #[hatch(log = "readings")]
    readings: StoredLog<i64>,
    #[hatch(log = "narrow")]
    narrow: StoredLog<Range<SystemTime>>,
    #[hatch(log = "paced")]
    paced: StoredLog<SystemTime>,
    feed: Feed<Self>,
    nest: NestName,
}

impl Publishes for MeterBird {
    type Event = i64;
    type Presence = ();
}

#[species("meter", id = u32)]
impl MeterBird {
    #[message(inbox)]
    pub(crate) fn note(&mut self, reading: i64) -> Result<(), MethodError> {
        self.readings.push(reading);
        self.feed.publish(&reading);
        if reading < 0 { Err("it is negative".into()) } else { Ok(()) }
    }

    #[message(type = Length)]
    pub(crate) fn length(&self) -> u64 {
        self.readings.positions().end
    }

    fn trim(&mut self, before: u64) {
        self.readings.trim_before(before);
    }

    fn work(&mut self) -> Result<(), MethodError> {
        self.state.run("narrow", Narrow)?;
        self.state.run("paced", Paced)?;
        Ok(())
    }

    fn narrow_ended(&mut self, done: Done<Narrow>) {
        self.narrow.push(done.result.expect("the job succeeds"));
    }

    fn paced_ended(&mut self, done: Done<Paced>) {
        self.paced.push(done.result.expect("the job succeeds"));
    }

    fn nest_when_idle(&self) -> Option<String> {
        self.state.jobs().is_empty().then(|| self.nest.to_string())
    }
}

pub(crate) async fn answer(flock: &Flock, id: u32, command: MeterCommand) -> Value {
    json!(execute(flock, id, command).await.map_err(|error| error.to_string()))
}

async fn execute(flock: &Flock, id: u32, command: MeterCommand) -> anyhow::Result<Value> {
    let bird = flock.by_id::<MeterBird>(id)?;
    Ok(match command {
        MeterCommand::Note(reading) => json!(bird.note(reading).deadline(PATIENCE).await??),
        #[cfg(feature = "since-0-1-5")]
        MeterCommand::Share { with, reading } => {
            json!(share([bird, flock.by_id::<MeterBird>(with)?], reading).await?)
        }
        #[cfg(feature = "since-0-1-5")]
        MeterCommand::Serve => json!(crate::meter_sockets::serve(flock)),
        #[cfg(not(feature = "since-0-1-5"))]
        MeterCommand::Share { .. } | MeterCommand::Serve => anyhow::bail!("not in this release"),
        #[cfg(feature = "since-0-1-6")]
        MeterCommand::Claim { key, old, new } => {
            let transaction = bird.transaction("claim", key, &(old, new)).deadline(PATIENCE);
            json!(transaction.run(async |tx| tx.change_claim("serial", old, new, id).await).await??)
        }
        #[cfg(not(feature = "since-0-1-6"))]
        MeterCommand::Claim { .. } => anyhow::bail!("not in this release"),
        #[cfg(feature = "since-0-1-7")]
        MeterCommand::Own(serial) => {
            let key = format!("{:?}", SystemTime::now());
            let transaction = bird.transaction("own", key, &serial).deadline(PATIENCE);
            json!(transaction.run(async |tx| tx.claim("serial", serial, &bird).await).await??)
        }
        #[cfg(feature = "since-0-1-7")]
        MeterCommand::NoteIfExists(reading) => {
            let note = bird.note(reading).once(reading.to_string()).if_exists();
            json!(note.deadline(PATIENCE).await??)
        }
        #[cfg(not(feature = "since-0-1-7"))]
        MeterCommand::Own(_) | MeterCommand::NoteIfExists(_) => {
            anyhow::bail!("not in this release")
        }
        MeterCommand::Delete => json!(flock.delete(bird.name().as_str()).deadline(PATIENCE).await?),
        MeterCommand::Trim(before) => json!(bird.trim(before).deadline(PATIENCE).await?),
        MeterCommand::Work => json!(bird.work().deadline(PATIENCE).await??),
        MeterCommand::Read => json!(Metered {
            nest: bird.nest_when_idle().until_some().deadline(PATIENCE).await?,
            readings: LogReader::new(&bird, "readings").from(0, PAGE).await?.items,
            narrow: LogReader::new(&bird, "narrow").from(0, PAGE).await?.items,
            paced: LogReader::new(&bird, "paced").from(0, PAGE).await?.items,
        }),
    })
}

#[cfg(feature = "since-0-1-5")]
async fn share([home, other]: [BirdRef<MeterBird>; 2], reading: i64) -> anyhow::Result<Shared> {
    let transaction = home.transaction("read meters", reading.to_string(), &()).deadline(PATIENCE);
    let finds_other = cfg!(feature = "since-0-1-6") && reading % 5 != 0;
    let transaction = if finds_other { transaction } else { transaction.with(&other) };
    let outcome = transaction.run(async |tx| {
        tx.call(home.note(reading.abs())).await?;
        tx.call(other.note(reading)).await
    });
    Ok(outcome.await?.map(|()| Shared::Committed)?)
}
