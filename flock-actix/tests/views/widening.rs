//! Tables and views whose columns get wider types.

use flock_actix::check::{ViewReport, ViewVerdict};
use flock_actix::views::{Table, View, ViewError, ViewRow, view};
use flock_actix::{Builder, Flock, Hatch, Stored, species};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::site::{Site, filled, until_reported};
use crate::waiting::eventually;

macro_rules! build {
    ($module:ident, $count:ty, $small:ty, $float:ty) => {
        #[allow(dead_code, reason = "some builds are only checked")]
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table("meters", of = Meter, index(count), list(ByCount = (count, id)))]
            pub(super) struct State {
                pub(super) count: $count,
                peak: Option<$count>,
                past: Vec<$count>,
                level: $small,
                share: $float,
            }

            #[derive(Hatch)]
            pub(super) struct Meter(Stored<State>);

            #[species("meter", id = $count)]
            impl Meter {
                fn set(&mut self, count: u64) {
                    let state = json!({
                        "count": count, "peak": count, "past": [count], "level": 7, "share": 0.1
                    });
                    *self.0.write() = serde_json::from_value(state).unwrap();
                }
            }

            #[derive(ViewRow, Serialize, Deserialize)]
            pub(super) struct Reading {
                #[key]
                count: $count,
            }

            #[view("readings", of = Meter)]
            fn readings(_: flock_actix::birds::BirdName, state: &State) -> Reading {
                Reading { count: state.count }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<Meter>().view::<Reading>()
            }

            pub(super) async fn set(nest: &Flock, id: $count, count: u64) {
                let call = nest.by_id::<Meter>(id).unwrap().set(count).once(count.to_string());
                call.deadline(crate::PATIENCE).await.unwrap();
            }

            pub(super) async fn query(nest: &Flock) -> [Vec<u64>; 3] {
                [
                    counts::<StateRow>(nest).await,
                    counts::<ByCount>(nest).await,
                    counts::<Reading>(nest).await,
                ]
            }
        }
    };
}

build!(narrow, u32, u8, f32);
build!(wide, u64, i32, f64);
build!(widest, usize, i64, f64);
build!(huge, u128, u8, f32);
build!(signed, i32, u8, f32);

/// A version of `readings` whose function differs from the first.
macro_rules! rewritten {
    ($module:ident, $count:ty $(, $($options:tt)*)?) => {
        mod $module {
            use super::*;

            #[derive(ViewRow, Serialize, Deserialize)]
            pub(super) struct Reading { #[key] count: $count }

            #[view("readings", of = narrow::Meter $(, $($options)*)?)]
            fn readings(_: flock_actix::birds::BirdName, state: &narrow::State) -> Reading {
                Reading { count: state.count.into() }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<narrow::Meter>().view::<Reading>()
            }
        }
    };
}

rewritten!(converted, u64);
rewritten!(continued, u64, continues = "6ef0f2f74ab995f1-4d518cd9-6f1468eb-widened");

type Host = fn(Builder) -> Builder;

const METERS: u32 = 8;

async fn counts<V: View>(nest: &Flock) -> Vec<u64> {
    let rows = nest.view::<V>().all().await.unwrap();
    rows.iter().map(|row| Value::as_u64(&json!(row)["count"]).unwrap()).collect()
}

async fn check(site: &Site, host: Host, view: &str) -> ViewReport {
    let report = host(site.builder()).check().await.unwrap();
    println!("{report}");
    report.views.into_iter().find(|report| report.name == view).unwrap()
}

/// Leaves meter 1 with the count 25.
async fn run_narrow_build(site: &Site) {
    let nest = narrow::host(site.builder()).local().await.unwrap();
    narrow::set(&nest, 1, 25).await;
    nest.leave().await.unwrap();
}

/// A flock with nests of two builds.
struct Deploy<'a> {
    site: &'a Site,
    narrow: Option<Flock>,
    wide: Option<Flock>,
    round: u64,
}

impl Deploy<'_> {
    async fn join(&self, host: Host) -> Option<Flock> {
        let nest = host(self.site.builder()).name(format!("nest{}", self.round));
        Some(nest.bind("127.0.0.1:0").join().await.unwrap())
    }

    async fn check_and_join(&self, host: Host) -> Option<Flock> {
        let report = host(self.site.builder()).check().await.unwrap();
        assert!(report.views.iter().all(|view| view.verdict == ViewVerdict::Kept), "{report}");
        self.join(host).await
    }

    /// Changes all meters but the first, which sleeps. No query may then fail or be stale.
    async fn write_and_query(&mut self) {
        let nest = self.narrow.as_ref().or(self.wide.as_ref()).unwrap();
        let mut expected = vec![0];
        self.round += 1;
        for id in 1..METERS {
            let count = self.round * 100 + u64::from(id);
            narrow::set(nest, id, count).await;
            expected.push(count);
        }
        let in_each_view = [(); 3].map(|()| expected.clone());
        if let Some(nest) = &self.narrow {
            assert_eq!(narrow::query(nest).await, in_each_view);
        }
        if let Some(nest) = &self.wide {
            assert_eq!(wide::query(nest).await, in_each_view);
        }
        if !matches!(self.site, Site::Memory(_)) {
            let sum: u64 = expected.iter().sum();
            let sums =
                "SELECT sum(id), sum(count), sum(peak), (SELECT sum(count) FROM shop_readings)
                        FROM shop_meters";
            assert_eq!(self.site.sql(sums).unwrap(), format!("28|{sum}|{sum}|{sum}"));
        }
    }
}

on!(memory, sqlite, postgres: no_query_fails_through_a_canary_a_rollback_and_a_deploy);
async fn no_query_fails_through_a_canary_a_rollback_and_a_deploy(site: &Site) {
    let mut deploy = Deploy { site, narrow: None, wide: None, round: 0 };
    deploy.narrow = deploy.join(narrow::host).await;
    narrow::set(deploy.narrow.as_ref().unwrap(), 0, 0).await;
    deploy.write_and_query().await;

    deploy.wide = deploy.check_and_join(wide::host).await;
    deploy.write_and_query().await;
    deploy.narrow.take().unwrap().leave().await.unwrap();
    deploy.write_and_query().await;

    deploy.narrow = deploy.check_and_join(narrow::host).await;
    deploy.write_and_query().await;
    deploy.wide.take().unwrap().leave().await.unwrap();
    deploy.write_and_query().await;

    deploy.wide = deploy.check_and_join(wide::host).await;
    deploy.write_and_query().await;
}

on!(memory: a_second_widening_and_a_nest_without_the_species_find_the_first_version);
async fn a_second_widening_and_a_nest_without_the_species_find_the_first_version(site: &Site) {
    run_narrow_build(site).await;
    let front = site.builder().local().await.unwrap();
    assert_eq!(wide::query(&front).await, [[25]; 3]);
    front.leave().await.unwrap();

    for host in [wide::host as Host, widest::host] {
        assert_eq!(check(site, host, "meters").await.verdict, ViewVerdict::Kept);
        let nest = host(site.builder()).local().await.unwrap();
        filled::<widest::Reading>(&nest).await;
        // Long enough for the comparison of a sample, which must accept the rows with an `f32`.
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        assert_eq!(nest.health().problems, []);
        nest.leave().await.unwrap();
    }
}

on!(memory: a_type_that_can_not_share_the_stored_values_is_filled_anew);
async fn a_type_that_can_not_share_the_stored_values_is_filled_anew(site: &Site) {
    run_narrow_build(site).await;
    for view in ["meters", "readings"] {
        assert_eq!(check(site, signed::host, view).await.verdict, ViewVerdict::Filled);
        assert_eq!(check(site, huge::host, view).await.verdict, ViewVerdict::Filled);
    }
}

on!(sqlite, postgres: sql_has_the_whole_range_and_an_index_for_rows_of_both_builds);
async fn sql_has_the_whole_range_and_an_index_for_rows_of_both_builds(site: &Site) {
    let old = narrow::host(site.builder()).local().await.unwrap();
    narrow::set(&old, 1, 25).await;
    until_indexed(site).await;
    old.leave().await.unwrap();

    let new = wide::host(site.builder()).local().await.unwrap();
    wide::set(&new, 2, u64::MAX).await;
    let rows = site.sql("SELECT count, peak FROM shop_meters ORDER BY id").unwrap();
    assert_eq!(rows, format!("25|25\n{0}|{0}", u64::MAX));
    until_indexed(site).await;

    // The old build can't hold this value, and must not go without the row in silence.
    let error = new.view::<narrow::StateRow>().all().await.unwrap_err();
    assert!(matches!(&error, ViewError::UnreadableRow { bird, .. } if bird.as_str() == "meter-2"));
}

async fn until_indexed(site: &Site) {
    let is_postgres = matches!(site, Site::Postgres(_));
    let explain =
        if is_postgres { "SET enable_seqscan = off; EXPLAIN" } else { "EXPLAIN QUERY PLAN" };
    let query = format!("{explain} SELECT id FROM shop_meters WHERE count = 25");
    eventually(async || {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        site.sql(&query).unwrap().contains("flock_view_rows_by_count")
    })
    .await;
}

on!(sqlite: an_optional_column_is_widened_while_its_table_is_empty);
async fn an_optional_column_is_widened_while_its_table_is_empty(site: &Site) {
    let mut deploy = Deploy { site, narrow: None, wide: None, round: 0 };
    deploy.narrow = deploy.join(narrow::host).await;
    deploy.round += 1;
    deploy.wide = deploy.check_and_join(wide::host).await;
    deploy.wide.take().unwrap().leave().await.unwrap();
    narrow::set(deploy.narrow.as_ref().unwrap(), 1, 25).await;
    assert_eq!(site.sql("SELECT peak FROM shop_meters").unwrap(), "25");
}

on!(postgres: a_view_of_the_user_keeps_the_old_type_in_sql_and_health_says_so);
async fn a_view_of_the_user_keeps_the_old_type_in_sql_and_health_says_so(site: &Site) {
    run_narrow_build(site).await;
    let ddl = wide::host(site.builder()).pending_ddl().await.unwrap();
    assert!(ddl.contains("count:num") && ddl.contains("count:int"), "{ddl}");
    site.sql("CREATE VIEW report AS SELECT sum(count) FROM shop_readings").unwrap();
    let new = wide::host(site.builder()).local().await.unwrap();
    wide::set(&new, 2, 5_000_000_000).await;
    assert_eq!(site.sql("SELECT * FROM report").unwrap(), "5000000025");
    until_reported(&new, &["readings", "report"]).await;
}

on!(sqlite: the_check_offers_continues_if_the_function_has_changed_too);
async fn the_check_offers_continues_if_the_function_has_changed_too(site: &Site) {
    run_narrow_build(site).await;
    let text = check(site, converted::host, "readings").await.continues.unwrap();
    assert!(include_str!("widening.rs").contains(&text), "{text}");

    assert_eq!(check(site, continued::host, "readings").await.verdict, ViewVerdict::Kept);
    let new = continued::host(site.builder()).local().await.unwrap();
    narrow::set(&new, 2, 30).await;
    assert_eq!(counts::<continued::Reading>(&new).await, [25, 30]);
    assert_eq!(counts::<narrow::Reading>(&new).await, [25, 30]);
    assert_eq!(site.sql("SELECT sum(count) FROM shop_readings").unwrap(), "55");
}
