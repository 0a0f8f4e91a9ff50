//! A deploy interrupts a newsletter at recipient 600 of 1,000, and changes the type of its checkpoint.

use std::ops::Deref;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use flock_actix::check::Report;
use flock_actix::jobs::{Attempt, AttemptError, CheckpointType, Done, Job, JobPolicy};
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::{Bird, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::deploys::{Deploys, IsFirstBuild, has_problem, new_key};
use crate::fields::assert_says;
use first::CampaignCalls as _;

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
struct Cursor {
    last: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct Renamed {
    #[serde(rename = "last_id")]
    last: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct Grown {
    last: Option<u32>,
    bounced: u32,
}

#[derive(Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    cursor: Renamed,
}

impl Deref for Flattened {
    type Target = Renamed;

    fn deref(&self) -> &Renamed {
        &self.cursor
    }
}

/// Counts pages of ten recipients.
#[derive(Serialize, Deserialize)]
struct Pages {
    last: Option<u32>,
}

#[versioned]
impl Versioned for Pages {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self { last: old.decode::<Cursor>()?.last.map(|last| last / 10) })
    }
}

/// The number of mails that the last attempt has sent, and the number of attempts.
type Outcome = Option<(Result<u32, String>, u32)>;

/// Defines a build from the type of its checkpoint, and further items of its job and its species.
macro_rules! build {
    ($build:ident: $cursor:ty, [$($of_job:tt)*] $($of_species:tt)*) => {
        #[allow(dead_code, reason = "the tests call the methods of the first build")]
        mod $build {
            use super::*;

            #[derive(Serialize, Deserialize)]
            pub(super) struct Newsletter;

            impl Job for Newsletter {
                type Output = u32;
                const POLICY: JobPolicy = JobPolicy::new().attempts(2);
                $($of_job)*

                async fn run(self, attempt: Attempt) -> Result<u32, AttemptError> {
                    if attempt.data::<IsFirstBuild>()?.0 {
                        attempt.checkpoint(&Cursor { last: Some(600) }).await?;
                        return Err(AttemptError::retry_after(HOUR / 6, "interrupted"));
                    }
                    let cursor = attempt.last_checkpoint::<$cursor>().context("no cursor")?;
                    Ok(1000 - cursor.and_then(|cursor| cursor.last).unwrap_or(0))
                }
            }

            #[derive(Hatch)]
            pub(super) struct Campaign(Stored<Outcome>);

            #[species("campaign", id = u32)]
            impl Campaign {
                $($of_species)*

                pub(super) fn launch(&mut self) {
                    self.0.run("news", Newsletter).unwrap();
                }

                pub(super) fn position(&self) -> Result<Option<u32>, String> {
                    let cursor = self.0.job_checkpoint::<$cursor>("news");
                    Ok(cursor.map_err(|error| error.to_string())?.and_then(|cursor| cursor.last))
                }

                pub(super) fn ending(&self) -> Outcome {
                    self.0.read().clone()
                }

                fn ended(&mut self, done: Done<Newsletter>) {
                    *self.0.write() = Some((done.result.map_err(|error| error.why), done.attempts));
                }
            }
        }
    };
}

build!(first: Cursor, []);
build!(renamed: Renamed, []);
build!(grown: Grown, []);
build!(in_pages: Pages, []);
build!(declared: Cursor, [const CHECKPOINT: CheckpointType = CheckpointType::of::<Cursor>();]);
build!(flat: Flattened, [const CHECKPOINT: CheckpointType = CheckpointType::of::<Flattened>();]);
build!(dropping: Renamed, [] const DROPPED_FIELDS: &[&str] = &["last"];);

async fn interrupted() -> Deploys {
    let flock = Deploys::of::<first::Campaign>().await;
    flock.nest().by_id::<first::Campaign>(1).unwrap().launch().await.unwrap();
    flock.flock.advance(Duration::from_secs(1)).await;
    flock
}

async fn run_for_an_hour<B: Bird>(flock: &mut Deploys) -> Outcome {
    flock.deploy::<B>().await;
    flock.flock.advance(HOUR).await;
    flock.nest().by_id::<first::Campaign>(1).unwrap().ending().once(new_key()).await.unwrap()
}

async fn check<B: Bird>(flock: &Deploys) -> Report {
    let nest = Flock::builder("test").store(flock.flock.store().clone());
    nest.species::<B>().check().await.unwrap()
}

/// The job waits under the build `B`, and goes on after the rollback without having lost an attempt.
async fn waits_under<B: Bird>(cause: &str) {
    let mut flock = interrupted().await;
    assert_eq!(run_for_an_hour::<B>(&mut flock).await, None);
    has_problem(flock.nest(), &["the job news of campaign-1", "checkpoint", cause]).await;
    assert_eq!(run_for_an_hour::<first::Campaign>(&mut flock).await, Some((Ok(400), 2)));
}

#[simulated::test]
async fn a_job_waits_while_a_field_of_its_checkpoint_looks_renamed() {
    waits_under::<renamed::Campaign>("lacks `last_id`").await;
}

#[simulated::test]
async fn a_job_waits_while_its_checkpoint_lacks_a_required_field() {
    waits_under::<grown::Campaign>("missing field `bounced`").await;
}

#[simulated::test]
async fn a_job_waits_while_its_checkpoint_has_a_type_that_nothing_upgrades() {
    waits_under::<in_pages::Campaign>("would never be upgraded").await;
}

#[simulated::test]
async fn a_checkpoint_can_drop_a_declared_field() {
    let outcome = run_for_an_hour::<dropping::Campaign>(&mut interrupted().await).await;
    assert_eq!(outcome, Some((Ok(1000), 2)));
}

#[simulated::test]
async fn a_bird_reads_a_checkpoint_by_the_same_rules() {
    let mut flock = interrupted().await;
    flock.deploy::<renamed::Campaign>().await;
    let position = flock.nest().by_id::<first::Campaign>(1).unwrap().position().once(new_key());
    assert_says(position.await.unwrap().unwrap_err(), &["lacks `last_id`"]);
}

#[simulated::test]
async fn a_check_names_what_it_cannot_check() {
    let report = check::<renamed::Campaign>(&interrupted().await).await;
    assert_eq!(report.exit_code(), ExitCode::from(3), "{report}");
    let unchecked = "unchecked: the checkpoint of a job Newsletter (1, first in campaign-1)";
    assert_says(report, &[unchecked, "new required argument", "the inbox", "kept copies"]);
}

#[simulated::test]
async fn a_declared_type_shows_a_rename_that_serde_hides() {
    waits_under::<flat::Campaign>("lacks `last_id`").await;
}

#[simulated::test]
async fn a_check_reads_the_checkpoints_whose_type_is_declared() {
    let mut flock = interrupted().await;
    let unreadable = "unreadable: the checkpoint of a job Newsletter";
    assert_says(check::<flat::Campaign>(&flock).await, &[unreadable, "lacks `last_id`", "FAILED"]);
    assert_eq!(check::<declared::Campaign>(&flock).await.exit_code(), ExitCode::SUCCESS);
    assert_eq!(run_for_an_hour::<declared::Campaign>(&mut flock).await, Some((Ok(400), 2)));
}
