//! What format 4 has added opens in this build, whole: jobs in each stage, their queues, and cron schedules.
//!
//! The format changes no table, so its fixture is an export. That never changes, and holds what `fill` wrote
//! when the format was new.

use std::future::pending;
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, FailureKind, Job, JobPolicy};
use flock_actix::reminders::{Cron, Reminder};
use flock_actix::{BirdRef, Flock, Hatch, MethodError, Stored, species};
use harness::{PATIENCE, TempDir};
use serde::{Deserialize, Serialize};

use crate::format_3::flockctl;
use crate::helpers::{FLOCK, clock_at, postgres, until};

/// When the fixture was written, in seconds since 1970.
const WRITTEN_AT: u64 = 1_798_425_600;

/// Whether the nest is the one that reads the store.
#[derive(Clone, Copy)]
struct IsLater(bool);

/// The first nest leaves each of these in the stage that it names.
#[derive(Serialize, Deserialize)]
struct Errand(String);

impl Job for Errand {
    type Output = String;

    const POLICY: JobPolicy = JobPolicy::new().at_once(1);

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        match &*self.0 {
            _ if attempt.data::<IsLater>()?.0 => Ok("later".into()),
            "pausing" => Err(AttemptError::retry_after(Duration::from_secs(3600), "busy")),
            "ended" => Ok("at once".into()),
            "refused" => Err(AttemptError::permanent("no")),
            _ => pending().await,
        }
    }
}

type Line = (String, u32, Result<String, FailureKind>);

#[derive(Hatch)]
struct Porter {
    lines: Stored<Vec<Line>>,
    #[hatch(data)]
    is_later: IsLater,
}

#[species("porter-4", id = String, prefix = "porter-")]
impl Porter {
    pub(crate) fn send_for(&mut self, stage: String) -> Result<String, MethodError> {
        Ok(self.lines.run("errand", Errand(stage))?)
    }

    fn errand_done(&mut self, done: Done<Errand>) -> Result<(), MethodError> {
        self.lines.write().push((
            done.job.0,
            done.attempts,
            done.result.map_err(|error| error.kind),
        ));
        if self.is_later.0 { Ok(()) } else { Err("not now".into()) }
    }

    pub(crate) fn plan(&mut self) -> Result<(), MethodError> {
        Ok(self.lines.remind("night", Cron::new("0 5 * * *", "Europe/Berlin")?)?)
    }

    fn night(&mut self, _: Reminder) {
        let next = self.lines.reminders().len();
        self.lines.write().push(("night".into(), 0, Ok(next.to_string())));
    }

    pub(crate) fn show(&self) -> (bool, Vec<Duration>) {
        let due = self
            .lines
            .reminders()
            .into_iter()
            .map(|reminder| reminder.due.duration_since(std::time::UNIX_EPOCH));
        (self.lines.jobs().iter().all(|job| job.error.is_some()), due.flatten().collect())
    }
}

fn porter(nest: &Flock, id: &str) -> BirdRef<Porter> {
    nest.by_id(id).unwrap()
}

async fn nest(url: &str, later: u64) -> Flock {
    let nest = Flock::builder(FLOCK).store(url).clock(&clock_at(WRITTEN_AT + later));
    nest.species::<Porter>().data(IsLater(later > 0)).local().await.unwrap()
}

/// Ends as a killed nest does, so that an attempt is still noted as running.
async fn fill(url: &str) {
    let nest = nest(url, 0).await;
    for stage in ["pausing", "ended", "refused", "running", "ready"] {
        porter(&nest, stage).send_for(stage.into()).deadline(PATIENCE).await.unwrap().unwrap();
        if !["running", "ready"].contains(&stage) {
            until("it has failed", async || porter(&nest, stage).show().await.unwrap().0).await;
        }
    }
    porter(&nest, "night").plan().deadline(PATIENCE).await.unwrap().unwrap();
}

/// Calls no bird before its work is done, so the nest must find each row by itself.
async fn check(url: &str) {
    let nest = nest(url, 7200).await;
    let output = |text: &str| Ok(text.to_owned());
    for (id, attempts, result) in [
        ("pausing", 2, output("later")),
        ("ended", 1, output("at once")),
        ("refused", 1, Err(FailureKind::Permanent)),
        ("running", 2, output("later")),
        ("ready", 1, output("later")),
        ("night", 0, output("1")),
    ] {
        let (bird, lines) = (porter(&nest, id), vec![(id.to_owned(), attempts, result)]);
        until(id, async || {
            nest.stored_state::<Vec<Line>>(&bird).await.unwrap().as_ref() == Some(&lines)
        })
        .await;
    }
    // 04:00 UTC on the day after the fixture was written.
    let next = Duration::from_secs(1_798_516_800);
    assert_eq!(porter(&nest, "night").show().await.unwrap().1, [next]);
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn an_export_of_format_4_opens_in_both_stores() {
    let (folder, server) = (TempDir::new().unwrap(), postgres(""));
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/format-4.jsonl");
    let file = format!("sqlite:{}", folder.path().join("hotel.db").display());
    for url in server.iter().map(|server| server.url()).chain([file]) {
        flockctl(&["import", fixture, "--store", &url]);
        check(&url).await;
    }
}

#[actix::test]
async fn a_sqlite_file_of_format_3_takes_what_format_4_adds() {
    let folder = TempDir::new().unwrap();
    let url = crate::format_3::sqlite(&folder, include_bytes!("fixtures/format-3.sqlite"));
    fill(&url).await;
    check(&url).await;
}
