//! Ranges of keys that can be `None`.

use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Unbounded};

use flock_actix::prelude::*;
use flock_actix::views::{Query, Table, View, ViewKey};
use serde::{Deserialize, Serialize};

use crate::site::{Site, filled};
use crate::tables::nest;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, ViewKey, Serialize, Deserialize)]
struct Expiry(Option<i32>);

#[derive(Serialize, Deserialize, Table)]
#[table("passes", of = Pass)]
#[table(list(ByDay = day), list(ByOwner = (owner, day)), list(Latest = latest))]
#[table(list(ByExpiry = expiry), list(ByPair = pair), list(ByNested = nested))]
struct PassState {
    owner: u32,
    day: Option<i32>,
    latest: Reverse<Option<i32>>,
    expiry: Expiry,
    pair: (Option<i32>, u8),
    nested: Option<Option<i32>>,
}

#[derive(Hatch)]
struct Pass(Stored<Option<PassState>>);

#[species("pass", id = u32)]
impl Pass {
    fn issue(&mut self, owner: u32, day: Option<i32>) {
        *self.0.write() = Some(PassState {
            owner,
            day,
            latest: Reverse(day),
            expiry: Expiry(day),
            pair: (day, 0),
            nested: Some(day),
        });
    }
}

/// Pass 0 has no day, and 1 to 3 have the days -5, 0 and 5.
async fn with_passes(site: &Site) -> Flock {
    let nest = nest::<Pass>(site).await;
    for (id, day) in (0..).zip([None, Some(-5), Some(0), Some(5)]) {
        nest.by_id::<Pass>(id).unwrap().issue(id / 3, day).await.unwrap();
    }
    filled::<ByDay>(&nest).await;
    nest
}

async fn ids<V: View>(query: Query<V, ()>) -> Vec<u64> {
    query.clone().filled().await.unwrap();
    let rows = query.clone().all().await.unwrap();
    assert_eq!(query.clone().count().await, Ok(rows.len() as u64));
    assert_eq!(query.rev().all().await.unwrap().len(), rows.len());
    rows.iter().map(|row| serde_json::to_value(row).unwrap()["id"].as_u64().unwrap()).collect()
}

on!(memory, sqlite, postgres: a_bound_that_is_some_leaves_none_out);
async fn a_bound_that_is_some_leaves_none_out(site: &Site) {
    let nest = with_passes(site).await;
    let by_day = || nest.view::<ByDay>();
    assert_eq!(ids(by_day().range(..Some(0))).await, [1]);
    assert_eq!(ids(by_day().range(..=Some(0))).await, [1, 2]);
    assert_eq!(ids(by_day().range(Some(0)..)).await, [2, 3]);
    assert_eq!(ids(by_day().range(..Some(i32::MIN))).await, [0; 0]);
    assert_eq!(ids(nest.view::<ByOwner>().key(0).range(..Some(9))).await, [1, 2]);
    assert_eq!(ids(nest.view::<ByOwner>().key(0).range(Some(-9)..)).await, [1, 2]);
}

on!(memory: none_is_left_out_inside_other_keys);
async fn none_is_left_out_inside_other_keys(site: &Site) {
    let nest = with_passes(site).await;
    assert_eq!(ids(nest.view::<Latest>().range(Reverse(Some(0))..)).await, [2, 1]);
    assert_eq!(ids(nest.view::<Latest>().range(..Reverse(Some(0)))).await, [3]);
    assert_eq!(ids(nest.view::<ByExpiry>().range(..Expiry(Some(0)))).await, [1]);
    assert_eq!(ids(nest.view::<ByPair>().range(..(Some(0), 1))).await, [1, 2]);
    assert_eq!(ids(nest.view::<ByNested>().range(..Some(Some(0)))).await, [1]);
}

on!(memory: a_range_that_names_none_or_has_no_bound_includes_it);
async fn a_range_that_names_none_or_has_no_bound_includes_it(site: &Site) {
    let nest = with_passes(site).await;
    let by_day = || nest.view::<ByDay>();
    assert_eq!(ids(by_day().range(None..Some(0))).await, [0, 1]);
    assert_eq!(ids(by_day().range(None..)).await, [0, 1, 2, 3]);
    assert_eq!(ids(by_day().range(..=None)).await, [0]);
    assert_eq!(ids(by_day().range(..)).await, [0, 1, 2, 3]);
    assert_eq!(ids(by_day().range((Excluded(None), Unbounded))).await, [1, 2, 3]);
    let down_to_none = Reverse(Some(0))..=Reverse(None);
    assert_eq!(ids(nest.view::<Latest>().range(down_to_none)).await, [2, 1, 0]);
    assert_eq!(ids(nest.view::<ByNested>().range(..=Some(None))).await, [0]);
}
