//! `MeterBird`: a durable bird with logs, a method for the inbox, and jobs with limits.
//! This code runs in the nest under test.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::logs::{LogReader, StoredLog};
use flock_actix::nests::NestName;
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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
    nest: NestName,
}

#[species("meter", id = u32)]
impl MeterBird {
    #[message(inbox)]
    pub(crate) fn note(&mut self, reading: i64) -> Result<(), MethodError> {
        self.readings.push(reading);
        if reading < 0 { Err("it is negative".into()) } else { Ok(()) }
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
