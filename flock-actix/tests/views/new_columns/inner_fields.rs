//! New fields inside a column, which the types of a row don't show.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::NaiveDate;
use flock_actix::state::StoredMap;
use flock_actix::views::{Table, View, ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::new_columns::let_time_pass;
use crate::site::{Site, filled};
use crate::waiting::eventually;

macro_rules! build {
    ($module:ident, [$($inner:ident)?], $(#[$of_weight:meta])?) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $module {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            pub(super) struct Label { street: String, $($inner: Option<String>)? }

            #[derive(Clone, Serialize, Deserialize)]
            #[serde(tag = "kind")]
            pub(super) enum Tagged { Post { street: String, $($inner: Option<String>)? } }

            #[derive(Clone, Serialize, Deserialize)]
            pub(super) struct Flattened { #[serde(flatten)] label: Label }

            #[derive(Serialize, Deserialize, Table)]
            #[table("parcels", of = Parcel, list(ByScans = scans))]
            pub(super) struct State {
                scans: u32,
                tagged: Tagged,
                flattened: Flattened,
                tuple: (u8, Label),
                by_day: BTreeMap<NaiveDate, Label>,
                $(#[$of_weight])?
                pub(super) weight: Option<u32>,
            }

            #[derive(Serialize, Deserialize, Table)]
            #[table("stops", of = Parcel, map)]
            pub(super) struct Stop { scans: u32, #[table(text)] tagged: Tagged }

            #[derive(ViewRow, Serialize, Deserialize)]
            pub(super) struct Trip { #[key] scans: u32, tagged: Tagged }

            #[view("trips", of = Parcel)]
            fn trips(_: u32, state: &Option<State>) -> Option<Trip> {
                state.as_ref().map(|state| Trip { scans: state.scans, tagged: state.tagged.clone() })
            }

            #[derive(Hatch)]
            pub(super) struct Parcel { state: Stored<Option<State>>, stops: StoredMap<u32, Stop> }

            #[species("parcel", id = u32)]
            impl Parcel {
                fn set(&mut self, json: String) {
                    *self.state.write() = serde_json::from_str(&json).unwrap();
                    self.stops.insert(1, serde_json::from_str(&json).unwrap());
                }

                fn scan(&mut self) {
                    self.state.write().as_mut().unwrap().scans += 1;
                    self.stops.get_mut(&1).unwrap().scans += 1;
                }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<Parcel>().view::<Trip>()
            }

            pub(super) async fn ship(nest: &Flock) {
                nest.by_id::<Parcel>(1).unwrap().set(shipped()).await.unwrap();
            }

            pub(super) async fn scan(nest: &Flock) {
                nest.by_id::<Parcel>(1).unwrap().scan().await.unwrap();
            }
        }
    };
}

build!(old, [], #[table(skip)]);
build!(untracked, [],);
build!(tracked, [tracking],);
// Another executable with the same types.
build!(rebuilt, [tracking],);

/// A state that has the tracking code in each of its four columns of JSON.
fn shipped() -> String {
    let label = json!({ "kind": "Post", "street": "High Street", "tracking": "T1" });
    let state = json!({
        "scans": 0, "tagged": label, "flattened": label, "tuple": [1, label], "by_day": { "2026-03-01": label },
        "weight": 5,
    });
    state.to_string()
}

async fn codes<V: View>(nest: &Flock) -> usize {
    json!(nest.view::<V>().all().await.unwrap()).to_string().matches("T1").count()
}

/// Stops the nest, and starts one of another build after the leases have ended.
async fn deploy(site: &Site, nest: Flock, host: fn(Builder) -> Builder) -> Flock {
    nest.leave().await.unwrap();
    let_time_pass(site);
    if matches!(site, Site::Memory(_)) {
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    host(site.builder()).local().await.unwrap()
}

on!(memory, sqlite, postgres: a_deploy_rewrites_the_rows_of_a_rollback);
async fn a_deploy_rewrites_the_rows_of_a_rollback(site: &Site) {
    let mut nest = tracked::host(site.builder()).local().await.unwrap();
    tracked::ship(&nest).await;
    for is_rebuilt in [false, true] {
        nest = deploy(site, nest, untracked::host).await;
        untracked::scan(&nest).await;
        assert_eq!(codes::<tracked::StateRow>(&nest).await, 0);

        nest = deploy(site, nest, if is_rebuilt { rebuilt::host } else { tracked::host }).await;
        if !is_rebuilt {
            filled::<tracked::StateRow>(&nest).await;
            assert_eq!(codes::<tracked::StateRow>(&nest).await, 4);
        }
        eventually(async || {
            let found = [
                codes::<tracked::StateRow>(&nest).await,
                codes::<tracked::ByScans>(&nest).await,
                codes::<tracked::StopRow>(&nest).await,
                codes::<tracked::Trip>(&nest).await,
            ];
            assert_eq!(nest.health().problems, []);
            tokio::time::sleep(Duration::from_millis(200)).await;
            found == [4, 4, 1, 1]
        })
        .await;
        assert_eq!(nest.count().await, 0, "no bird has woken");
    }
    if !matches!(site, Site::Memory(_)) {
        assert_eq!(site.sql("SELECT tagged ->> 'tracking' FROM shop_parcels").unwrap(), "T1");
    }
}

on!(memory: the_backfills_of_an_old_build_go_together);
async fn the_backfills_of_an_old_build_go_together(site: &Site) {
    let store = site.source().into_store().unwrap();
    let backfills = async || {
        let all = store.views().unwrap().list("shop").await.unwrap();
        Vec::from_iter(all.iter().filter(|view| view.name.ends_with(".build")).map(|view| view.id))
    };
    let nest = tracked::host(site.builder()).local().await.unwrap();
    let old = backfills().await;
    assert!(old.len() >= 3, "{old:?}");
    let _nest = deploy(site, nest, rebuilt::host).await;
    tokio::time::sleep(Duration::from_millis(900)).await;
    assert!(backfills().await.iter().all(|id| !old.contains(id)));
}

on!(sqlite: two_executables_that_stay_fill_a_new_column);
async fn two_executables_that_stay_fill_a_new_column(site: &Site) {
    let nest = old::host(site.builder()).local().await.unwrap();
    old::ship(&nest).await;
    nest.leave().await.unwrap();
    let mut nests = Vec::new();
    for (name, host) in [("arm", tracked::host as fn(_) -> _), ("x86", rebuilt::host)] {
        nests.push(host(site.builder()).name(name).bind("127.0.0.1:0").join().await.unwrap());
    }
    site.until_sql("SELECT weight FROM shop_parcels", "5").await;
}
