//! A field that looks renamed is also refused where no bird reads it: in a view's row, and in a job that
//! is dropped or gets its key.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Done, Job, JobPolicy};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::deploys::{Deploys, has_problem};
use crate::fields::assert_says;
use crate::kept;
use crate::site::Site;
use crate::waiting::eventually;

const HOUR: Duration = Duration::from_secs(3600);

/// Defines a build from the stored name of a field, and whether its job has a key.
macro_rules! build {
    ($build:ident: $field:literal, $has_key:literal) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $build {
            use super::*;

            #[derive(Debug, Serialize, Deserialize)]
            pub(super) struct Parcel {
                #[serde(rename = $field)]
                town: Option<String>,
            }

            impl Job for Parcel {
                type Output = ();
                const POLICY: JobPolicy = JobPolicy::new().at_once_per_key(1);

                fn limit_key(&self) -> Option<String> {
                    $has_key.then(|| self.town.as_deref().unwrap_or("nowhere").into())
                }

                async fn run(self, _: Attempt) -> Result<(), AttemptError> {
                    Err(AttemptError::retry_after(HOUR / 2, "closed"))
                }
            }

            #[derive(Hatch)]
            pub(super) struct Depot(Stored<String>);

            #[species("depot", id = u32)]
            impl Depot {
                pub(super) fn ship(&mut self) {
                    *self.0.write() = "Ulm".into();
                    self.0.run("ship", Parcel { town: Some("Ulm".into()) }).unwrap();
                }

                pub(super) fn failing(&self) -> usize {
                    self.0.jobs().iter().filter(|job| job.error.is_some()).count()
                }

                fn shipped(&mut self, _done: Done<Parcel>) {}
            }

            #[derive(Debug, ViewRow, Serialize, Deserialize)]
            pub(super) struct Parcels {
                #[key]
                id: u32,
                parcel: Parcel,
            }

            type Town = String;

            #[view("parcels", of = Depot)]
            fn parcels(id: u32, town: &Town) -> Parcels {
                Parcels { id, parcel: Parcel { town: Some(town.clone()) } }
            }
        }
    };
}

build!(first: "town", false);
build!(renamed: "city", true);
use first::DepotCalls as _;
use renamed::DepotCalls as _;

on!(sqlite: a_query_refuses_a_row_with_a_field_that_looks_renamed);
async fn a_query_refuses_a_row_with_a_field_that_looks_renamed(site: &Site) {
    let nest = site.builder().species::<first::Depot>().view::<first::Parcels>();
    let nest = nest.local().await.unwrap();
    nest.view::<first::Parcels>().filled().await.unwrap();
    nest.by_id::<first::Depot>(1).unwrap().ship().await.unwrap();
    let refusal = nest.view::<renamed::Parcels>().page(1).await.unwrap_err();
    assert_says(refusal, &["lacks `city`", "raise `version`"]);
}

#[simulated::test]
async fn a_job_gets_no_key_from_a_field_that_looks_renamed() {
    let mut flock = Deploys::of::<first::Depot>().await;
    flock.nest().by_id::<first::Depot>(1).unwrap().ship().await.unwrap();
    flock.flock.advance(Duration::from_secs(60)).await;
    flock.deploy::<renamed::Depot>().await;
    flock.flock.advance(HOUR).await;
    has_problem(flock.nest(), &["lacks `city`"]).await;
    assert!(!String::from_utf8_lossy(&flock.row("depot-1").await[0].record).contains("nowhere"));
}

on!(sqlite: an_operator_can_drop_a_job_with_a_field_that_looks_renamed);
async fn an_operator_can_drop_a_job_with_a_field_that_looks_renamed(site: &Site) {
    let nest = site.nest::<first::Depot>().await;
    let depot = nest.by_id::<first::Depot>(1).unwrap();
    depot.ship().await.unwrap();
    eventually(async || depot.failing().await == Ok(1)).await;
    nest.leave().await.unwrap();
    let nest = kept::nest::<renamed::Depot>(site).await;
    kept::api(&nest, "drop", r#"{ "bird": "depot-1" }"#);
    assert_eq!(nest.by_id::<renamed::Depot>(1).unwrap().failing().await, Ok(0));
}
