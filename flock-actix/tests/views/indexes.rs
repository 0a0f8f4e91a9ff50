//! The indexes that views ask for.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flock_actix::views::{ViewRow, view};
use flock_actix::{Builder, Flock};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::postgres::{hold, url};
use crate::shop::*;
use crate::site::{Site, filled, until_reported};
use crate::waiting::eventually;

#[derive(Debug, Serialize, Deserialize)]
enum Status {
    Open,
    Paid,
}

/// Defines the view `sales` in a module. Only the attributes differ between its builds.
macro_rules! build {
    ($module:ident: [$($option:tt)*] $(#[$on_raw:meta])?) => {
        pub(crate) mod $module {
            use super::*;

            #[derive(Debug, ViewRow, Serialize, Deserialize)]
            pub(crate) struct Sale {
                #[key]
                number: u32,
                customer: String,
                #[view_row(text)]
                status: Status,
                $(#[$on_raw])?
                raw: Status,
                r#ref: u64,
                uuid: uuid::Uuid,
                is_gift: bool,
                at: SystemTime,
                day: chrono::NaiveDate,
            }

            #[view("sales", of = Order, $($option)*)]
            fn sales(_: u32, order: &OrderState) -> Vec<Sale> {
                let sale = |number: u32| Sale {
                    number,
                    customer: order.customer.clone(),
                    status: if number == 7 { Status::Open } else { Status::Paid },
                    raw: Status::Paid,
                    r#ref: number.into(),
                    uuid: uuid::Uuid::from_u128(number.into()),
                    is_gift: number == 7,
                    at: UNIX_EPOCH + Duration::from_secs(number.into()),
                    day: chrono::NaiveDate::from_ymd_opt(2000 + number as i32, 1, 1).unwrap(),
                };
                (0..order.cents as u32).map(sale).collect()
            }

            pub(crate) fn view(nest: Builder) -> Builder {
                nest.view::<Sale>()
            }
        }
    };
}

build!(without: []);
build!(by_number: [index(number)] #[view_row(json)]);
build!(next_version: [index(number), version = 2]);
build!(by_all: [
    index(number), index(customer), index(status), index(r#ref), index(uuid), index(is_gift, at), index(day)
]);

pub(crate) async fn until_indexes(site: &Site, count: usize) {
    let sql = match site {
        Site::Postgres(_) => {
            "SELECT count(*) FROM pg_index
             WHERE indisvalid AND indexrelid::regclass::text LIKE '%flock_view_rows_by%'"
        }
        _ => "SELECT count(*) FROM sqlite_schema WHERE name LIKE 'flock_view_rows_by%'",
    };
    site.until_sql(sql, &count.to_string()).await;
}

/// Whether the store can have statistics on expressions.
pub(crate) fn has_statistics(site: &Site) -> bool {
    let is_recent = "SELECT current_setting('server_version_num')::integer >= 140000";
    matches!(site, Site::Postgres(_)) && site.sql(is_recent).unwrap() == "t"
}

/// Runs the statements that the nest's health has for an administrator.
fn follow_advice(site: &Site, nest: &Flock) {
    let problem = nest.health().problems[0].to_string();
    for statement in problem.split_once("run: ").unwrap().1.split(';') {
        site.sql(statement).unwrap();
    }
}

on!(sqlite, sqlite3, postgres: sql_finds_rows_by_an_index_on_each_type_of_column);
async fn sql_finds_rows_by_an_index_on_each_type_of_column(site: &Site) {
    let nest = site.nest(by_all::view).await;
    place(&nest, 1, "ada", 1000).await;
    place(&nest, 2, "bob", 1).await;
    until_indexes(site, 7).await;
    site.sql("ANALYZE").unwrap();
    let explain = if let Site::Postgres(_) = site { "EXPLAIN" } else { "EXPLAIN QUERY PLAN" };
    for (index, condition) in [
        ("number", "number = 7"),
        ("number", "number BETWEEN 7 AND 7"),
        ("customer", "customer = 'bob'"),
        ("status", "status = 'Open'"),
        ("ref", "ref IN (7, 7000)"),
        ("uuid", "uuid = '00000000-0000-0000-0000-000000000007'"),
        ("is_gift_at", "is_gift = true AND at BETWEEN '1970-01-01' AND '1970-01-02'"),
        ("day", "day = '2007-01-01'"),
    ] {
        for view in ["shop_sales", "shop_sales_partial"] {
            let query = format!("SELECT count(*) FROM {view} WHERE {condition}");
            let plan = site.sql(&format!("{explain} {query}")).unwrap();
            assert!(plan.contains(&format!("flock_view_rows_by_{index}_")), "{query}: {plan}");
            assert_eq!(site.sql(&query).unwrap(), "1", "{query}");
        }
    }
}

on!(sqlite, postgres: an_index_changes_no_version_and_outlasts_one);
async fn an_index_changes_no_version_and_outlasts_one(site: &Site) {
    let nest = site.nest(without::view).await;
    place(&nest, 1, "ada", 9).await;
    nest.leave().await.unwrap();
    let nest = site.nest(by_number::view).await;
    until_indexes(site, 1).await;
    assert_eq!(
        site.sql("SELECT count(*) FROM flock_views WHERE name NOT LIKE '%.build'").unwrap(),
        "1"
    );
    nest.leave().await.unwrap();

    let nest = site.nest(next_version::view).await;
    assert_eq!(filled::<next_version::Sale>(&nest).await.len(), 9);
    until_indexes(site, 1).await;
}

on!(memory, sqlite, postgres: an_index_refuses_no_row_of_a_build_that_lacks_it);
async fn an_index_refuses_no_row_of_a_build_that_lacks_it(site: &Site) {
    let nest = site.nest(by_all::view).await;
    if !matches!(site, Site::Memory(_)) {
        until_indexes(site, 7).await;
    }
    assert_eq!(nest.health().problems, []);
    nest.leave().await.unwrap();
    let nest = site.nest(without::view).await;
    // It can't be compressed to fit a B-tree.
    let long: String =
        (0..450_u32).map(|number| format!("{:x}", xxh3_64(&number.to_le_bytes()))).collect();
    place(&nest, 1, &long, 3).await;
    assert_eq!(filled::<without::Sale>(&nest).await.len(), 3);
}

on!(postgres, repeatable_read: commits_go_on_during_a_build_and_one_that_fails_is_repeated);
async fn commits_go_on_during_a_build_and_one_that_fails_is_repeated(site: &Site) {
    site.nest(without::view).await.leave().await.unwrap();
    let writer = hold(site, "DELETE FROM flock_view_rows WHERE false").await;
    let nest = site.nest(by_number::view).await;
    let waiting = "FROM pg_stat_progress_create_index WHERE phase LIKE 'waiting%'";
    site.until_sql(&format!("SELECT count(*) {waiting}"), "1").await;
    place(&nest, 1, "ada", 9).await;
    assert_eq!(filled::<by_number::Sale>(&nest).await.len(), 9);

    site.sql(&format!("SELECT pg_cancel_backend(pid) {waiting}")).unwrap();
    until_reported(&nest, &["the view sales", "lacks an index", "canceling statement"]).await;
    drop(writer);
    until_indexes(site, 1).await;
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(postgres: a_user_who_may_not_build_an_index_gets_its_statement);
async fn a_user_who_may_not_build_an_index_gets_its_statement(site: &Site) {
    site.nest(without::view).await.leave().await.unwrap();
    site.sql(
        "CREATE ROLE clerk LOGIN;
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO clerk",
    )
    .unwrap();
    let as_clerk = url(site).replace("//postgres@", "//clerk@");
    let nest = site.nest(|nest| by_number::view(nest).store(as_clerk)).await;
    until_reported(&nest, &["lacks an index", "CREATE INDEX CONCURRENTLY"]).await;
    place(&nest, 1, "ada", 9).await;
    follow_advice(site, &nest);
    eventually(async || nest.health().problems.is_empty()).await;
    until_indexes(site, 1).await;
}

on!(sqlite: a_build_that_would_hold_up_commits_is_left_to_an_operator);
async fn a_build_that_would_hold_up_commits_is_left_to_an_operator(site: &Site) {
    site.nest(without::view).await.leave().await.unwrap();
    for (rows, bytes) in [(100_001, 1), (5000, 8000)] {
        site.sql(&format!(
            "DELETE FROM flock_view_rows;
             WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
             INSERT INTO flock_view_rows SELECT 1, 'other', x'', i, x'01', zeroblob({bytes}), '{{}}' FROM n"
        ))
        .unwrap();
        let nest = site.nest(by_number::view).await;
        until_reported(&nest, &["lacks an index", "all commits would wait"]).await;
        until_indexes(site, 0).await;
        if bytes > 1 {
            follow_advice(site, &nest);
            eventually(async || nest.health().problems.is_empty()).await;
        }
        nest.leave().await.unwrap();
    }
}

on!(sqlite, postgres: sql_searches_text_as_the_manual_shows);
async fn sql_searches_text_as_the_manual_shows(site: &Site) {
    let manual = std::fs::read_to_string("../docs/durable/tables.md").unwrap();
    let (_, section) = manual.split_once("## Searching text").unwrap();
    let blocks = section.split("```sql").skip(1);
    let blocks: Vec<_> = blocks.map(|rest| rest.split_once("```").unwrap().0.trim()).collect();
    let nest = site.nest(all_views).await;
    place(&nest, 1, "Ada Lovelace", 5).await;
    // Each name is a row, and with this many the planner takes the index.
    place(&nest, 2, &"bob&".repeat(900), 5).await;
    site.until_sql(blocks[0], "1").await;
    if let Site::Postgres(_) = site {
        let (index, query) = blocks[1].split_once(';').unwrap();
        site.sql(index).unwrap();
        site.sql("ANALYZE").unwrap();
        assert_eq!(site.sql(query).unwrap(), "1");
        let plan = site.sql(&format!("EXPLAIN {query}")).unwrap();
        assert!(plan.contains("orders_by_words"), "{plan}");
    }
}
