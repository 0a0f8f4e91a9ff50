//! Fields that serde rounds sort by the values that queries return.

use chrono::serde::ts_seconds;
use chrono::{DateTime, Utc};
use flock_actix::prelude::*;
use flock_actix::views::{Table, ViewRow, view};
use serde::{Deserialize, Serialize, Serializer};

use crate::site::{Site, filled};

fn in_tens<S: Serializer>(number: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u32(number / 10 * 10)
}

#[derive(Serialize, Deserialize, Table)]
#[table("visits", of = Visit, list(ByTime = at), list(ByMeters = meters))]
struct VisitState {
    #[serde(with = "ts_seconds")]
    at: DateTime<Utc>,
    #[serde(serialize_with = "in_tens")]
    meters: u32,
}

#[derive(Hatch)]
struct Visit(Stored<Option<VisitState>>);

#[species("visit", id = u32)]
impl Visit {
    fn note(&mut self, millis: i64, meters: u32) {
        *self.0.write() = Some(VisitState { at: time(millis), meters });
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Moment {
    #[key]
    #[serde(with = "ts_seconds")]
    at: DateTime<Utc>,
    #[key]
    #[serde(skip)]
    hidden: std::time::Duration,
    #[key]
    #[serde(serialize_with = "in_tens")]
    masked: u32,
}

#[view("moments", of = Visit)]
fn moments(_: u32, state: &Option<VisitState>) -> Option<Moment> {
    state.as_ref().map(|state| Moment { at: state.at, hidden: HIDDEN, masked: state.meters })
}

const HIDDEN: std::time::Duration = std::time::Duration::from_secs(7);

fn time(millis: i64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(millis).unwrap()
}

async fn with_visits(site: &Site) -> Flock {
    let nest = site.builder().species::<Visit>().view::<Moment>().local().await.unwrap();
    for (id, millis, meters) in [(1, 60_900, 19), (2, 60_100, 11)] {
        nest.by_id::<Visit>(id).unwrap().note(millis, meters).await.unwrap();
    }
    nest
}

on!(sqlite, postgres: a_table_sorts_and_shows_the_values_that_its_bird_has_stored);
async fn a_table_sorts_and_shows_the_values_that_its_bird_has_stored(site: &Site) {
    let nest = with_visits(site).await;
    let rows = filled::<ByTime>(&nest).await;
    assert!(rows.iter().map(|row| (row.id, row.at)).eq([(1, time(60_000)), (2, time(60_000))]));
    assert_eq!(nest.view::<ByTime>().key(rows[0].at).count().await, Ok(2));
    filled::<ByMeters>(&nest).await;
    assert_eq!(nest.view::<ByMeters>().key(10).count().await, Ok(2));
    site.until_sql("SELECT count(DISTINCT at), sum(meters) FROM shop_visits", "1|20").await;
}

on!(sqlite, postgres: a_view_sorts_by_a_rounded_time_and_still_by_what_it_hides);
async fn a_view_sorts_by_a_rounded_time_and_still_by_what_it_hides(site: &Site) {
    let nest = with_visits(site).await;
    let at = filled::<Moment>(&nest).await[0].at;
    assert_eq!(nest.view::<Moment>().key(at).count().await, Ok(2));
    assert_eq!(nest.view::<Moment>().key(at).key(HIDDEN).key(19).count().await, Ok(1));
    site.until_sql("SELECT count(DISTINCT at), sum(masked) FROM shop_moments", "1|30").await;
}
