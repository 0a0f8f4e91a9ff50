//! Tables through releases that change their lists, their names in Rust, or the state's version.

use flock_actix::Bird;
use flock_actix::check::{ViewReport, ViewVerdict};
use flock_actix::prelude::*;
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::views::{HasRow, Table};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::site::{Site, filled};
use crate::tables::{as_json, nest};

#[derive(Serialize, Deserialize, Table)]
#[table("tills", of = First)]
struct Till {
    cents: i64,
}

#[derive(Hatch)]
struct First(Stored<Option<Till>>);

#[species("till", id = u32)]
impl First {
    fn set(&mut self, cents: i64) {
        *self.0.write() = Some(Till { cents });
    }
}

#[derive(Serialize, Deserialize, Table)]
#[table("tills", of = Second, list(ByCents = cents), index(cents))]
struct Renamed {
    #[serde(rename = "cents")]
    #[table(name = cents)]
    amount: i64,
    #[table(skip)]
    note: Option<String>,
}

#[derive(Hatch)]
struct Second(Stored<Option<Renamed>>);

#[species("till", id = u32)]
impl Second {
    fn note(&mut self, note: String) {
        *self.0.write() = Some(Renamed { amount: 0, note: Some(note) });
    }

    fn set(&mut self, cents: i64) {
        *self.0.write() = Some(Renamed { amount: cents, note: None });
    }
}

/// The texts also pin the ids of a table and a list, which must stay the same in later builds of Flock.
#[derive(Serialize, Deserialize, Table)]
#[table("tills", of = Third, continues = "031c9783feab4fe1-4d518cd9-b8963302")]
#[table(list(TillsByCents = cents, continues = "5b96e7c629ccead3-4d518cd9-2f0f3bca"))]
struct Cash {
    #[table(name = cents)]
    coins: i64,
}

#[derive(Default, Serialize, Deserialize)]
struct Wrapped(Option<Cash>);

#[versioned]
impl Versioned for Wrapped {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(old.decode::<Option<Renamed>>()?.map(|it| Cash { coins: it.amount })))
    }
}

impl HasRow<Cash> for Wrapped {
    fn row(&self) -> Option<&Cash> {
        self.0.as_ref()
    }
}

#[derive(Hatch)]
struct Third(Stored<Wrapped>);

#[species("till", id = u32)]
impl Third {
    fn set(&mut self, cents: i64) {
        self.0.write().0 = Some(Cash { coins: cents });
    }
}

async fn set(nest: &Flock, id: u32, cents: i64) {
    nest.by_id::<First>(id).unwrap().set(cents).once(format!("{cents}")).await.unwrap();
}

async fn check<B: Bird>(site: &Site) -> Vec<(&'static str, ViewVerdict)> {
    let report = site.builder().species::<B>().check().await.unwrap();
    println!("{report}");
    report.views.into_iter().map(|ViewReport { name, verdict, .. }| (name, verdict)).collect()
}

on!(sqlite, postgres: a_table_stays_complete_while_a_list_comes_and_goes);
async fn a_table_stays_complete_while_a_list_comes_and_goes(site: &Site) {
    let old = nest::<First>(site).await;
    set(&old, 1, 300).await;
    filled::<TillRow>(&old).await;
    old.leave().await.unwrap();
    let verdicts = [("tills", ViewVerdict::Kept), ("tills_by_cents", ViewVerdict::Filled)];
    assert_eq!(check::<Second>(site).await, verdicts);

    let new = nest::<Second>(site).await;
    set(&new, 2, 200).await;
    assert_eq!(new.view::<TillRow>().count().await, Ok(2));
    assert!(filled::<ByCents>(&new).await.iter().map(|row| row.id).eq([2, 1]));
    new.leave().await.unwrap();

    let old = nest::<First>(site).await;
    set(&old, 3, 100).await;
    assert_eq!(old.view::<RenamedRow>().count().await, Ok(3));
    assert_eq!(site.sql("SELECT sum(cents) FROM shop_tills").unwrap(), "600");
}

on!(sqlite: a_table_and_its_list_continue_through_a_new_version_of_the_state);
async fn a_table_and_its_list_continue_through_a_new_version_of_the_state(site: &Site) {
    let old = nest::<Second>(site).await;
    set(&old, 1, 300).await;
    filled::<RenamedRow>(&old).await;
    filled::<ByCents>(&old).await;
    old.leave().await.unwrap();
    let verdicts = [("tills", ViewVerdict::Kept), ("tills_by_cents", ViewVerdict::Kept)];
    assert_eq!(check::<Third>(site).await, verdicts);

    let new = nest::<Third>(site).await;
    set(&new, 2, 200).await;
    assert_eq!(new.view::<RenamedRow>().count().await, Ok(2));
    let rows = json!([{"id": 2, "cents": 200}, {"id": 1, "cents": 300}]);
    assert_eq!(as_json::<ByCents>(&new).await, rows);
}

#[derive(Serialize, Deserialize, Table)]
#[table("noted", of = Fourth)]
struct Noted {
    cents: i64,
    note: Option<String>,
}

#[derive(Hatch)]
struct Fourth {
    _state: Stored<Option<Noted>>,
}

#[species("till", id = u32)]
impl Fourth {}

on!(memory: the_check_refuses_a_new_table_that_fails_for_a_stored_bird);
async fn the_check_refuses_a_new_table_that_fails_for_a_stored_bird(site: &Site) {
    let old = nest::<Second>(site).await;
    set(&old, 1, 300).await;
    assert_eq!(check::<Fourth>(site).await, [("noted", ViewVerdict::Filled)]);

    old.by_id::<Second>(2).unwrap().note("x".repeat(9000)).await.unwrap();
    let report = site.builder().species::<Fourth>().check().await.unwrap();
    assert_eq!(report.exit_code(), 2.into());
    let text = report.to_string();
    assert!(
        ["till-2", "`note`", "`#[table(skip)]`"].iter().all(|word| text.contains(word)),
        "{text}"
    );
}

/// The table `noted` before it gains the column `note`.
#[derive(Serialize, Deserialize, Table)]
#[table("noted", of = BeforeFourth)]
struct Unnoted {
    cents: i64,
    #[table(skip)]
    note: Option<String>,
}

#[derive(Hatch)]
struct BeforeFourth {
    _state: Stored<Option<Unnoted>>,
}

#[species("till", id = u32)]
impl BeforeFourth {}

on!(memory: the_check_refuses_a_new_column_that_fails_for_a_stored_bird);
async fn the_check_refuses_a_new_column_that_fails_for_a_stored_bird(site: &Site) {
    nest::<BeforeFourth>(site).await.leave().await.unwrap();
    assert_eq!(check::<Fourth>(site).await, [("noted", ViewVerdict::Kept)]);

    let writer = nest::<Second>(site).await;
    writer.by_id::<Second>(2).unwrap().note("x".repeat(9000)).await.unwrap();
    assert_eq!(check::<BeforeFourth>(site).await, [("noted", ViewVerdict::Kept)]);
    assert_eq!(check::<Fourth>(site).await, [("noted", ViewVerdict::Refused)]);
}
