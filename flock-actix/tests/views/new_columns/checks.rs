//! What the check says of new columns, and what a nest refuses.

use flock_actix::check::{ViewReport, ViewVerdict};
use flock_actix::views::{Table, ViewRow, view};
use flock_actix::{Builder, Hatch, Stored, species};
use serde::{Deserialize, Serialize};

use crate::new_columns::builds::{first, second, set};
use crate::site::{Site, filled};

/// A version of `readings` with the field `count`.
macro_rules! reading {
    ($module:ident, $(#[$of_row:meta])* { $($count:tt)* }, |$state:ident| $tens:expr $(, $($options:tt)*)?) => {
        mod $module {
            use super::*;

            #[derive(ViewRow, Serialize, Deserialize)]
            $(#[$of_row])*
            struct Reading { #[key] id: u32, tens: u32, $($count)* }

            #[view("readings", of = first::Meter $(, $($options)*)?)]
            fn readings(id: u32, $state: &first::State) -> Reading {
                Reading { id, tens: $tens, count: 1_u8.into() }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<first::Meter>().view::<Reading>()
            }
        }
    };
}

reading!(optional, { count: Option<u8> }, |it| it.tens);
reading!(required, { count: u32 }, |it| it.tens);
reading!(defaulted, { #[serde(default)] count: u32 }, |it| it.tens);
reading!(strict, #[serde(deny_unknown_fields)] { count: Option<u8> }, |it| it.tens);
reading!(changed, { count: Option<u8> }, |it| it.tens + 1);
reading!(outdated, { count: Option<u8> }, |it| it.tens, extends = "9aed34ac341bcd5f-4d518cd9-ea6a6cca");

/// A meter with one table.
macro_rules! table {
    ($module:ident, $name:literal, $(#[$of_count:meta])* $count:path, $($options:tt)*) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table($name, of = Meter, $($options)*)]
            pub(super) struct State { tens: u32, $(#[$of_count])* count: $count, twice: Option<u32> }

            #[derive(Hatch)]
            struct Meter(Stored<State>);

            #[species("meter", id = u32)]
            impl Meter {
                fn set(&mut self, count: u32) {
                    self.0.write().tens = count / 10;
                }
            }

            pub(super) fn host(nest: Builder) -> Builder {
                nest.species::<Meter>()
            }
        }
    };
}

table!(
    unskipped,
    "meters",
    #[serde(default)]
    u32,
);
table!(renamed, "meters", #[table(name = total)] Option<u32>,);
table!(retyped, "meters", Option<u128>,);
table!(
    same_table,
    "readings",
    Option<u32>,
    only(tens),
    continues = "9aed34ac341bcd5f-4d518cd9-f812c1bc"
);
table!(wider_table, "readings", Option<u32>, extends = "9aed34ac341bcd5f-4d518cd9-f812c1bc");

type Host = fn(Builder) -> Builder;

async fn run(site: &Site, host: Host) {
    let nest = host(site.builder()).local().await.unwrap();
    set(&nest, 1, 25).await;
    nest.leave().await.unwrap();
}

async fn check(site: &Site, host: Host, name: &str) -> ViewReport {
    let report = host(site.builder()).check().await.unwrap();
    println!("{report}");
    report.views.into_iter().find(|view| view.name == name).unwrap()
}

on!(memory, sqlite, postgres: the_check_offers_extends_only_for_new_options);
async fn the_check_offers_extends_only_for_new_options(site: &Site) {
    run(site, first::host).await;
    let report = check(site, optional::host, "readings").await;
    assert!(report.continues.is_none() && report.to_string().contains("add `extends = "));
    for (host, why) in [
        (required::host as Host, "make each new field an `Option`"),
        (defaulted::host, "make `count` an `Option`"),
        (strict::host, "remove `deny_unknown_fields`"),
        (changed::host, "meter-1 has other rows"),
    ] {
        let report = check(site, host, "readings").await;
        assert_eq!((report.verdict, report.extends), (ViewVerdict::Filled, None));
        assert!(report.why.contains(why), "{why}");
    }
}

on!(memory: the_check_finds_the_values_that_a_withdrawn_build_has_left);
async fn the_check_finds_the_values_that_a_withdrawn_build_has_left(site: &Site) {
    run(site, first::host).await;
    let withdrawn = second::host(site.builder()).local().await.unwrap();
    set(&withdrawn, 2, 5).await;
    withdrawn.leave().await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(60)).await;
    run(site, first::host).await;
    let report = check(site, optional::host, "readings").await;
    assert!(report.extends.is_none() && report.why.contains("meter-2"));
}

on!(memory, sqlite: the_check_refuses_a_default_that_would_hide_a_stored_value);
async fn the_check_refuses_a_default_that_would_hide_a_stored_value(site: &Site) {
    run(site, first::host).await;
    let report = check(site, unskipped::host, "meters").await;
    assert!(
        report.verdict == ViewVerdict::Refused && report.why.contains("the default of `count`")
    );
}

on!(memory: a_view_that_has_changed_since_its_extends_does_not_start);
async fn a_view_that_has_changed_since_its_extends_does_not_start(site: &Site) {
    run(site, first::host).await;
    assert_eq!(check(site, outdated::host, "readings").await.verdict, ViewVerdict::Refused);
    let error = outdated::host(site.builder()).local().await.unwrap_err();
    assert!(error.to_string().contains("since its `extends`"), "{error}");
}

on!(sqlite, postgres: an_optional_column_with_another_type_or_name_needs_a_new_version);
async fn an_optional_column_with_another_type_or_name_needs_a_new_version(site: &Site) {
    run(site, second::host).await;
    assert_eq!(check(site, retyped::host, "meters").await.verdict, ViewVerdict::Refused);
    let error = retyped::host(site.builder()).local().await.unwrap_err();
    assert!(error.to_string().contains("`count` of the table meters"), "{error}");
    let error = renamed::host(site.builder()).local().await.unwrap_err();
    assert!(error.to_string().contains("both gains and loses"), "{error}");
}

on!(sqlite, postgres: a_table_replaces_a_view_without_an_outage);
async fn a_table_replaces_a_view_without_an_outage(site: &Site) {
    run(site, first::host).await;
    for (tens, host) in [(3, same_table::host as Host), (4, wider_table::host)] {
        assert_eq!(check(site, host, "readings").await.verdict, ViewVerdict::Kept);
        let nest = host(site.builder()).local().await.unwrap();
        assert_eq!(site.sql("SELECT tens FROM shop_readings"), Ok((tens - 1).to_string()));
        set(&nest, 1, tens * 10).await;
        assert_eq!(filled::<first::Reading>(&nest).await[0].tens, tens);
        assert_eq!(nest.view::<wider_table::StateRow>().all().await.unwrap()[0].tens, tens);
        nest.leave().await.unwrap();
    }
}
