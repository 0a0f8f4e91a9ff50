//! What a withdrawn build leaves in the rows.

use std::time::Duration;

use flock_actix::check::ViewVerdict;
use flock_actix::state::StoredMap;
use flock_actix::views::{Table, View, ViewError, ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::new_columns::let_time_pass;
use crate::site::{Site, filled};

macro_rules! build {
    ($module:ident, [$($column:ident)?], $city:ident, [$($variant:ident)?]) => {
        #[allow(dead_code, reason = "some builds only query")]
        mod $module {
            use super::*;

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub(super) struct Address { $city: Option<String> }

            #[derive(Clone, Serialize, Deserialize)]
            #[serde(tag = "by")]
            pub(super) enum Route { Road { $city: Option<String> }, $($variant)? }

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table("parcels", of = Parcel)]
            pub(super) struct State {
                to: Option<Address>,
                route: Option<Route>,
                #[table(skip)]
                label: Option<String>,
                $(#[serde(default)] $column: u32,)?
            }

            #[derive(Serialize, Deserialize, Table)]
            #[table("items", of = Parcel, map)]
            pub(super) struct Item { note: Option<u32>, $(#[serde(default)] $column: u32,)? }

            #[derive(ViewRow, Serialize, Deserialize)]
            pub(super) struct Trip { #[key] id: u32, to: Option<Address>, route: Option<Route> }

            #[view("trips", of = Parcel)]
            fn trips(id: u32, state: &State) -> Trip {
                Trip { id, to: state.to.clone(), route: state.route.clone() }
            }

            #[derive(Hatch)]
            pub(super) struct Parcel { state: Stored<State>, items: StoredMap<u32, Item> }

            #[species("parcel", id = u32)]
            impl Parcel {
                fn set(&mut self, json: String, items: u32) {
                    *self.state.write() = serde_json::from_str(&json).unwrap();
                    for key in 0..items {
                        self.items.insert(key, serde_json::from_str(&json).unwrap());
                    }
                }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<Parcel>().view::<Trip>()
            }

            pub(super) async fn set(nest: &Flock, id: u32, fields: Value, items: u32) {
                let parcel = nest.by_id::<Parcel>(id).unwrap();
                parcel.set(fields.to_string(), items).deadline(crate::PATIENCE).await.unwrap();
            }
        }
    };
}

build!(old, [], city, []);
build!(canary, [fee], city, [Air]);
build!(other_column, [tax], city, []);
build!(renamed, [tax], town, []);

/// Returns the old build's nest once it has filled its tables.
async fn roll_back(site: &Site, canary: Flock) -> Flock {
    canary.leave().await.unwrap();
    let_time_pass(site);
    if matches!(site, Site::Memory(_)) {
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    let nest = old::host(site.builder()).local().await.unwrap();
    assert_eq!(nest.view::<old::StateRow>().filled().await, Ok(()));
    filled::<old::ItemRow>(&nest).await;
    nest
}

on!(memory, sqlite, postgres: a_second_deploy_finds_the_values_of_the_first);
async fn a_second_deploy_finds_the_values_of_the_first(site: &Site) {
    let nest = canary::host(site.builder()).local().await.unwrap();
    canary::set(&nest, 1, json!({ "fee": 5 }), 2).await;
    // Too large for a batch.
    canary::set(&nest, 2, json!({ "fee": 6, "label": "x".repeat(20_000) }), 300).await;
    canary::set(&nest, 3, json!({ "fee": 7 }), 0).await;
    let nest = roll_back(site, nest).await;
    let report = canary::host(site.builder()).check().await.unwrap();
    assert!(report.views.iter().all(|view| view.verdict == ViewVerdict::Kept), "{report}");
    let items = nest.view::<canary::ItemRow>().all().await.unwrap();
    assert_eq!(items.iter().map(|item| item.fee).sum::<u32>(), 2 * 5 + 300 * 6);

    // The state keeps its fee, but the old build's row lacks it until the next deploy has filled the column.
    old::set(&nest, 3, json!({ "label": "changed" }), 0).await;
    assert_eq!(fees(&nest).await, [5, 6, 0]);
    let report = canary::host(site.builder()).check().await.unwrap().to_string();
    assert!(report.contains("queries would return the default of `fee`"), "{report}");
    nest.leave().await.unwrap();
    let_time_pass(site);
    let nest = canary::host(site.builder()).local().await.unwrap();
    assert_eq!(nest.view::<canary::StateRow>().filled().await, Ok(()));
    assert_eq!(fees(&nest).await, [5, 6, 7]);
}

async fn fees(nest: &Flock) -> Vec<u32> {
    let parcels = nest.view::<canary::StateRow>().all().await.unwrap();
    parcels.iter().map(|parcel| parcel.fee).collect()
}

on!(memory, sqlite: a_stranded_bird_keeps_its_row_and_holds_up_no_fill);
async fn a_stranded_bird_keeps_its_row_and_holds_up_no_fill(site: &Site) {
    let nest = canary::host(site.builder()).local().await.unwrap();
    canary::set(&nest, 1, json!({ "fee": 5, "route": { "by": "Air" } }), 0).await;
    let nest = roll_back(site, nest).await;
    assert_eq!(nest.view::<canary::StateRow>().all().await.unwrap()[0].fee, 5);
}

on!(memory: a_renamed_field_within_a_column_makes_the_row_unreadable);
async fn a_renamed_field_within_a_column_makes_the_row_unreadable(site: &Site) {
    async fn assert_refused<V: View>(nest: &Flock) {
        let error = nest.view::<V>().all().await.err();
        let Some(ViewError::UnreadableRow { why, .. }) = error else { panic!("{error:?}") };
        assert!(why.contains("`city`") && why.contains("`town`"), "{why}");
    }
    let nest = canary::host(site.builder()).local().await.unwrap();
    for column in ["to", "route"] {
        canary::set(&nest, 1, json!({ "fee": 5, column: { "by": "Road", "city": "Oslo" } }), 0)
            .await;
        assert_eq!(nest.view::<other_column::StateRow>().all().await.unwrap()[0].tax, 0);
        assert_refused::<renamed::StateRow>(&nest).await;
        assert_refused::<renamed::Trip>(&nest).await;
    }
}
