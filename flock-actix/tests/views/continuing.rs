//! Views that stay up through a deploy and a rollback.

use std::process::ExitCode;

use flock_actix::check::{ViewReport, ViewVerdict};
use flock_actix::nests::StartError;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{View, ViewRow, view};
use flock_actix::{Bird, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::site::{Site, filled, missing, until_reported};
use crate::waiting::eventually;

#[derive(Default, Serialize, Deserialize)]
struct Euros(i64);

#[derive(Default, Serialize, Deserialize)]
struct Cents(i64);

#[versioned]
impl Versioned for Cents {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(old.decode::<Euros>()?.0 * 100))
    }

    fn downgrade(&self) -> Option<Euros> {
        Some(Euros(self.0 / 100))
    }
}

#[derive(Hatch)]
struct Old(Stored<Euros>);

#[species("till", id = u32)]
impl Old {
    fn set(&mut self, cents: i64) {
        self.0.write().0 = cents / 100;
    }
}

#[derive(Hatch)]
struct New(Stored<Cents>);

#[species("till", id = u32)]
impl New {
    fn set(&mut self, cents: i64) {
        self.0.write().0 = cents;
    }
}

/// Defines a version of the view `tills` from its column, its function and its options.
macro_rules! version {
    ($module:ident, $column:ident, |$state:ident: $type:ident| $cents:expr, $($options:tt)*) => {
        mod $module {
            use super::*;

            #[derive(Debug, PartialEq, ViewRow, Serialize, Deserialize)]
            pub(super) struct Row {
                pub(super) $column: i64,
            }

            #[view("tills", $($options)*)]
            fn tills(_: u32, $state: &$type) -> Option<Row> {
                $cents.map(|$column| Row { $column })
            }
        }
    };
}

version!(first, cents, |it: Euros| Some(it.0 * 100), of = Old);
version!(anew, cents, |it: Cents| Some(it.0), of = New);
version!(
    same,
    cents,
    |it: Cents| Some(it.0),
    of = New,
    continues = "4cdaf150fbd0a124-4d518cd9-50d3b571"
);
version!(
    edited,
    cents,
    |it: Cents| Some(it.0 + 1),
    of = New,
    continues = "4cdaf150fbd0a124-4d518cd9-50d3b571"
);
version!(fragile, cents, |it: Cents| Some(it.0.isqrt()), of = New);
version!(renamed, amount, |it: Cents| Some(it.0), of = New);
version!(
    filtered,
    cents,
    |it: Cents| Some(it.0).filter(|it| *it > 0),
    of = New,
    continues = "4cdaf150fbd0a124-4d518cd9-e4b521a1"
);

async fn nest<B: Bird, V: View>(site: &Site) -> Flock {
    site.builder().species::<B>().view::<V>().local().await.unwrap()
}

async fn set(nest: &Flock, id: u32, cents: i64) {
    let till = nest.by_id::<Old>(id).unwrap();
    till.set(cents).once(format!("{cents}")).deadline(crate::PATIENCE).await.unwrap();
}

/// The old build has run, and tills 1 and 2 have 100 and 200 cents.
async fn run_old_build(site: &Site) {
    let old = nest::<Old, first::Row>(site).await;
    filled::<first::Row>(&old).await;
    set(&old, 1, 100).await;
    set(&old, 2, 200).await;
    if !matches!(site, Site::Memory(_)) {
        site.until_sql("SELECT count(*) FROM shop_tills", "2").await;
    }
    old.leave().await.unwrap();
}

async fn check<V: View>(site: &Site) -> (ViewReport, ExitCode) {
    let mut report = site.builder().species::<New>().view::<V>().check().await.unwrap();
    println!("{report}");
    let code = report.exit_code();
    (report.views.remove(0), code)
}

on!(sqlite, postgres: a_view_that_continues_is_complete_at_once_in_both_builds);
async fn a_view_that_continues_is_complete_at_once_in_both_builds(site: &Site) {
    run_old_build(site).await;
    let (report, _) = check::<anew::Row>(site).await;
    assert_eq!((report.verdict, report.birds), (ViewVerdict::Filled, 2));
    assert_eq!(report.continues.unwrap(), "4cdaf150fbd0a124-4d518cd9-50d3b571");
    assert_eq!(check::<same::Row>(site).await.0.verdict, ViewVerdict::Kept);

    let new = nest::<New, same::Row>(site).await;
    set(&new, 2, 500).await;
    set(&new, 3, 300).await;
    let own: i64 = new.view::<same::Row>().all().await.unwrap().iter().map(|row| row.cents).sum();
    let old: i64 = new.view::<first::Row>().all().await.unwrap().iter().map(|row| row.cents).sum();
    assert_eq!([own, old], [900; 2]);
    assert_eq!(site.sql("SELECT sum(cents) FROM shop_tills").unwrap(), "900");
    assert_eq!(site.sql("SELECT count(*) FROM flock_views").unwrap(), "1");
}

on!(sqlite, postgres: a_check_refuses_other_rows_and_other_columns);
async fn a_check_refuses_other_rows_and_other_columns(site: &Site) {
    run_old_build(site).await;
    let (report, _) = check::<renamed::Row>(site).await;
    assert_eq!((report.verdict, &report.continues), (ViewVerdict::Filled, &None));
    assert!(report.why.contains("these columns differ"), "{report}");

    assert_eq!(check::<filtered::Row>(site).await.0.verdict, ViewVerdict::Kept);
    let old = nest::<Old, first::Row>(site).await;
    set(&old, 2, -200).await;
    let (report, code) = check::<filtered::Row>(site).await;
    assert_eq!((report.verdict, code), (ViewVerdict::Refused, ExitCode::from(2)));
    assert!(report.why.contains("till-2 has other rows"), "{report}");
}

on!(memory, sqlite: a_check_refuses_a_failing_view_also_after_a_canary_has_run_it);
async fn a_check_refuses_a_failing_view_also_after_a_canary_has_run_it(site: &Site) {
    run_old_build(site).await;
    let old = nest::<Old, first::Row>(site).await;
    // The new view panics for a negative amount.
    set(&old, 2, -200).await;
    old.leave().await.unwrap();
    let canary = nest::<New, fragile::Row>(site).await;
    canary.leave().await.unwrap();

    let (report, code) = check::<fragile::Row>(site).await;
    assert_eq!((report.verdict, code), (ViewVerdict::Refused, ExitCode::from(2)));
    assert!(report.why.starts_with("it fails for till-2"), "{report}");
}

on!(memory: a_view_that_has_changed_since_the_check_does_not_start);
async fn a_view_that_has_changed_since_the_check_does_not_start(site: &Site) {
    run_old_build(site).await;
    assert_eq!(check::<edited::Row>(site).await.0.verdict, ViewVerdict::Refused);
    let error = site.builder().species::<New>().view::<edited::Row>().local().await.unwrap_err();
    assert!(
        matches!(&error, StartError::BadView { why, .. } if why.contains("Run the check")),
        "{error}"
    );
}

on!(memory: a_bird_of_a_withdrawn_build_is_left_out_until_it_can_be_read);
async fn a_bird_of_a_withdrawn_build_is_left_out_until_it_can_be_read(site: &Site) {
    run_old_build(site).await;
    let canary = nest::<New, anew::Row>(site).await;
    until_reported(&canary, &["the view tills", "nests run two versions of it"]).await;
    set(&canary, 3, 350).await;
    canary.leave().await.unwrap();

    let old = nest::<Old, first::Row>(site).await;
    tokio::time::sleep(std::time::Duration::from_secs(120)).await;
    assert_eq!(filled::<first::Row>(&old).await.len(), 2);
    until_reported(&old, &["are left out of", "tills", "till-3"]).await;
    old.leave().await.unwrap();

    // This build writes the old build's rows, and can read the bird.
    let new = nest::<New, same::Row>(site).await;
    eventually(async || new.view::<same::Row>().count().await == Ok(3)).await;
    assert_eq!(missing::<first::Row>(&new).await, 0);
    eventually(async || !format!("{:?}", new.health().problems).contains("LeftOut")).await;
}
