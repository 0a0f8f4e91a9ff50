//! What SQL's planner gets without asking: an index on the id, and statistics.

use flock_actix::prelude::*;
use flock_actix::views::Table;
use futures_util::future::try_join_all;
use harness::PATIENCE;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::indexes::{has_statistics, until_indexes};
use crate::postgres::{hold, url};
use crate::site::{Site, filled};
use crate::tables::nest;
use crate::values::WARNINGS;
use crate::waiting::eventually;

#[derive(Serialize, Deserialize, Table)]
#[table("parcels", of = Depot, map, index(customer), index(status), index(placed))]
struct Parcel {
    customer: String,
    status: String,
    placed: i64,
    is_insured: bool,
}

#[derive(Hatch)]
struct Depot(StoredMap<u32, Parcel>);

#[species("depot", id = u32)]
impl Depot {
    fn import(&mut self, first: u32) {
        for number in first..first + 100 {
            let parcel = Parcel {
                customer: format!("c{}", number % 1001),
                status: if number % 10 == 9 { "open" } else { "delivered" }.into(),
                placed: number.into(),
                is_insured: number % 100 != 0,
            };
            self.0.insert(number, parcel);
        }
    }
}

/// Returns a nest with 5,000 parcels, after it has built all indexes.
async fn depots(site: &Site) -> Flock {
    let nest = nest::<Depot>(site).await;
    filled::<ParcelRow>(&nest).await;
    for depot in 0..50 {
        nest.by_id::<Depot>(depot).unwrap().import(depot * 100).deadline(PATIENCE).await.unwrap();
    }
    until_indexes(site, 4).await;
    nest
}

fn plan(site: &Site, rest: &str) -> Value {
    let explain = format!("EXPLAIN (ANALYZE, FORMAT JSON) SELECT * FROM shop_parcels WHERE {rest}");
    // psql ends each line of a value with a plus.
    let json = site.sql(&explain).unwrap().replace("+\n", "\n");
    serde_json::from_str::<Value>(&json).unwrap()[0]["Plan"].take()
}

/// The most rows that a step of the plan has returned.
fn widest(plan: &Value) -> f64 {
    let steps = plan["Plans"].as_array().into_iter().flatten();
    steps.map(widest).fold(plan["Actual Rows"].as_f64().unwrap(), f64::max)
}

fn assert_has_good_plans(site: &Site) {
    for rest in [
        "customer = 'c77' AND status = 'delivered'",
        "status = 'delivered' AND placed >= 0 ORDER BY placed DESC LIMIT 20",
    ] {
        let plan = plan(site, rest);
        assert!(widest(&plan) < 100.0, "{rest}: {plan:#}");
    }
    // Also for the columns without an index.
    for rest in ["status = 'delivered'", "is_insured", "key < 500", "id = 7"] {
        let plan = plan(site, rest);
        let ratio = plan["Plan Rows"].as_f64().unwrap() / plan["Actual Rows"].as_f64().unwrap();
        assert!((0.8..1.25).contains(&ratio), "{rest}: {plan:#}");
    }
}

on!(postgres, repeatable_read: the_planner_knows_how_many_rows_have_a_value);
async fn the_planner_knows_how_many_rows_have_a_value(site: &Site) {
    let first = depots(site).await;
    assert_eq!(first.health().problems, []);
    first.leave().await.unwrap();
    if !has_statistics(site) {
        return;
    }
    site.sql("ANALYZE").unwrap();
    assert_has_good_plans(site);

    // As in a store of version 0.1.6, which nobody analyzes after the upgrade.
    let names = site.sql("SELECT string_agg(stxname::text, ', ') FROM pg_statistic_ext").unwrap();
    site.sql(&format!("DROP STATISTICS {names}")).unwrap();
    site.sql("ALTER TABLE flock_view_rows SET (autovacuum_enabled = off)").unwrap();
    let second = nest::<Depot>(site).await;
    site.until_sql("SELECT count(*) FROM pg_statistic_ext", "6").await;
    assert_has_good_plans(site);
    second.leave().await.unwrap();
    let script = site.builder().species::<Depot>().pending_ddl().await.unwrap();
    assert!(script.contains("Nothing is pending"), "{script}");
}

/// Defines a species with this type of id, and its table with a list.
macro_rules! with_id {
    ($module:ident, $species:literal, $table:literal, $id:ty $(, $($option:tt)*)?) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize, Table)]
            #[table($table, of = Counter, list(ByCount = count) $(, $($option)*)?)]
            pub(super) struct State {
                count: u32,
            }

            #[derive(Hatch)]
            pub(super) struct Counter(Stored<State>);

            #[species($species, id = $id)]
            impl Counter {
                pub(super) fn add(&mut self) {
                    self.0.write().count += 1;
                }
            }

            pub(super) async fn create(nest: &Flock, id: impl Fn(u32) -> $id) {
                let add = async |number| {
                    nest.by_id::<Counter>(id(number)).unwrap().add().deadline(PATIENCE).await
                };
                try_join_all((0..400).map(add)).await.unwrap();
            }
        }
    };
}

with_id!(small, "small", "smalls", u32);
with_id!(large, "large", "larges", u64);
with_id!(named, "named", "names", String, id = r#ref);
with_id!(random, "random", "randoms", uuid::Uuid);
with_id!(indexed, "indexed", "indexed", u32, id = number, index(number, count));
with_id!(locked, "locked", "locked", u32);

on!(sqlite, sqlite3, postgres: sql_finds_a_row_by_its_id_without_a_scan);
async fn sql_finds_a_row_by_its_id_without_a_scan(site: &Site) {
    let nest = site.builder().species::<small::Counter>().species::<large::Counter>();
    let nest = nest.species::<named::Counter>().species::<random::Counter>();
    let nest = nest.species::<indexed::Counter>().local().await.unwrap();
    small::create(&nest, |number| number).await;
    large::create(&nest, u64::from).await;
    named::create(&nest, |number| format!("n{number}")).await;
    random::create(&nest, |number| uuid::Uuid::from_u128(number.into())).await;
    indexed::create(&nest, |number| number).await;
    // The last table's own index serves its id.
    until_indexes(site, 5).await;

    let is_postgres = matches!(site, Site::Postgres(_));
    let uuid = "'00000000-0000-0000-0000-000000000007'";
    let uuid_type = if is_postgres { "uuid" } else { "text" };
    site.sql(&format!(
        "CREATE TABLE mine (n bigint, t text, u {uuid_type}); INSERT INTO mine VALUES (7, 'n7', {uuid})"
    ))
    .unwrap();
    if is_postgres {
        site.sql("ANALYZE").unwrap();
    }
    for rest in [
        "shop_smalls WHERE id = 7",
        "shop_smalls_by_count WHERE id = 7",
        "shop_larges WHERE id = 7",
        "shop_names WHERE ref = 'n7'",
        &format!("shop_randoms WHERE id = {uuid}"),
        "shop_indexed WHERE number = 7",
        "mine JOIN shop_smalls ON id = n",
        if is_postgres {
            "mine LEFT JOIN shop_larges ON id = n"
        } else {
            "mine JOIN shop_larges ON id = +n"
        },
        "mine JOIN shop_names ON ref = t",
        "mine JOIN shop_randoms ON id = u",
    ] {
        let query = format!("SELECT count(count) FROM {rest}");
        let explain = if is_postgres { "EXPLAIN" } else { "EXPLAIN QUERY PLAN" };
        let plan = site.sql(&format!("{explain} {query}")).unwrap();
        let is_by_id = |line: &str| {
            if is_postgres {
                line.starts_with("Index Cond") && line.contains("columns ->>")
            } else {
                line.contains("flock_view_rows_by_") && line.contains("<expr>=?")
            }
        };
        assert!(plan.lines().any(is_by_id), "{query}: {plan}");
        assert_eq!(site.sql(&query).unwrap(), "1", "{query}");
    }
    if !is_postgres {
        for join in ["JOIN", "LEFT JOIN"] {
            let query =
                format!("SELECT count FROM mine {join} shop_larges ON bird = 'large-' || n");
            let plan = site.sql(&format!("EXPLAIN QUERY PLAN {query}")).unwrap();
            assert!(plan.contains("(view_id=? AND name=?)"), "{query}: {plan}");
        }
    }
}

on!(sqlite: a_nest_adds_lacking_estimates_and_keeps_what_was_measured);
async fn a_nest_adds_lacking_estimates_and_keeps_what_was_measured(site: &Site) {
    let first = nest::<small::Counter>(site).await;
    small::create(&first, |number| number).await;
    until_indexes(site, 1).await;
    first.leave().await.unwrap();
    let of_rows = "FROM sqlite_stat1 WHERE tbl = 'flock_view_rows'";

    site.sql(&format!("DELETE {of_rows}")).unwrap();
    let second = nest::<small::Counter>(site).await;
    site.until_sql(&format!("SELECT count(*) {of_rows}"), "3").await;
    second.leave().await.unwrap();

    site.sql("ANALYZE").unwrap();
    let measured = site.sql(&format!("SELECT * {of_rows}")).unwrap();
    let _third = nest::<large::Counter>(site).await;
    until_indexes(site, 2).await;
    assert_eq!(site.sql(&format!("SELECT * {of_rows}")).unwrap(), measured);
}

on!(postgres: a_user_who_may_run_no_ddl_gets_warnings_and_stays_healthy);
async fn a_user_who_may_run_no_ddl_gets_warnings_and_stays_healthy(site: &Site) {
    let log = &*WARNINGS;
    let program = || site.builder().species::<locked::Counter>();
    let script = program().pending_ddl().await.unwrap();
    // The administrator leaves out the statistics and the index.
    let is_new = |step: &&str| step.starts_with("the statistics") || step.starts_with("the index");
    let (new, old): (Vec<_>, Vec<_>) = script.split("\n-- Pending: ").partition(is_new);
    assert_eq!(new.len(), 1 + usize::from(has_statistics(site)));
    let Site::Postgres(server) = site else { unreachable!() };
    let file = server.write_file("flock.sql", old.join("\n-- ")).unwrap();
    let mut psql = server.postgres_command("psql").unwrap();
    flock_browser::succeeds(psql.args(["-v", "ON_ERROR_STOP=1", "-f"]).arg(file).arg(url(site)));
    site.sql(
        "CREATE ROLE clerk LOGIN;
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO clerk",
    )
    .unwrap();

    let nest = program().store(url(site).replace("//postgres@", "//clerk@")).local().await.unwrap();
    log.wait_for("locked may be slow, because it lacks an index on its id").await;
    if has_statistics(site) {
        log.wait_for("locked may be slow, because it lacks statistics").await;
    }
    locked::create(&nest, |number| number).await;
    assert_eq!(filled::<locked::StateRow>(&nest).await.len(), 400);
    assert_eq!(nest.health().problems, []);
}

const WAITING_BUILDS: &str = "SELECT count(*) FROM pg_stat_activity
    WHERE query LIKE 'CREATE INDEX CONCURRENTLY%' AND wait_event_type = 'Lock'";

/// Two flocks in one store, each with a table.
async fn two_flocks(site: &Site) -> [Flock; 2] {
    let builder = |flock| Flock::builder(flock).store(url(site));
    let one = builder("one").species::<small::Counter>().local().await.unwrap();
    [one, builder("two").species::<named::Counter>().local().await.unwrap()]
}

/// Leaves a store that lacks only the indexes, and returns a session for which their builds must wait.
async fn hold_up_builds(site: &Site) -> tokio_postgres::Client {
    let nests = two_flocks(site).await;
    until_indexes(site, 2).await;
    for nest in nests {
        nest.leave().await.unwrap();
    }
    let names = "SELECT string_agg(relname::text, ', ') FROM pg_class WHERE relname LIKE 'flock_view_rows_by%'
                 AND oid IN (SELECT indexrelid FROM pg_index WHERE indexprs IS NOT NULL)";
    site.sql(&format!("DROP INDEX {}", site.sql(names).unwrap())).unwrap();
    hold(site, "LOCK flock_view_rows IN SHARE UPDATE EXCLUSIVE MODE").await
}

on!(counting_statements: nests_that_start_together_build_their_indexes_in_turn);
async fn nests_that_start_together_build_their_indexes_in_turn(site: &Site) {
    let holder = hold_up_builds(site).await;
    site.sql("CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()").unwrap();
    let _nests = two_flocks(site).await;
    let attempts =
        "SELECT sum(calls) FROM pg_stat_statements WHERE query LIKE 'SELECT pg_try_advisory_lock%'";
    let have_both_tried =
        format!("SELECT ({WAITING_BUILDS}) > CASE WHEN ({attempts}) > 1 THEN 0 ELSE 1 END");
    site.until_sql(&have_both_tried, "t").await;
    assert_eq!(site.sql(WAITING_BUILDS).unwrap(), "1");
    drop(holder);
    until_indexes(site, 2).await;
    site.until_sql("SELECT count(*) FROM pg_locks WHERE classid = 1181508456", "0").await;
}

on!(postgres: a_deadlock_with_another_build_asks_nobody_for_ddl);
async fn a_deadlock_with_another_build_asks_nobody_for_ddl(site: &Site) {
    let program = || site.builder().species::<indexed::Counter>();
    let first = program().local().await.unwrap();
    until_indexes(site, 1).await;
    first.leave().await.unwrap();
    let name = "SELECT indexrelid::regclass FROM pg_index WHERE indexrelid::regclass::text LIKE '%by_number%'";
    site.sql(&format!("DROP INDEX {}", site.sql(name).unwrap())).unwrap();
    let holder = hold(site, "LOCK flock_view_rows IN SHARE UPDATE EXCLUSIVE MODE").await;
    let nest = program().local().await.unwrap();
    site.until_sql(WAITING_BUILDS, "1").await;
    // The server then picks the nest's build as the victim.
    let rival = hold(site, "COMMIT; SET deadlock_timeout = '1h'").await;
    let rival = tokio::spawn(async move {
        rival.batch_execute("CREATE INDEX CONCURRENTLY mine ON flock_view_rows (name)").await
    });
    site.until_sql(WAITING_BUILDS, "2").await;
    drop(holder);
    rival.await.unwrap().unwrap();
    let is_valid = format!("SELECT indisvalid FROM pg_index WHERE indexrelid = ({name})");
    eventually(async || {
        assert_eq!(nest.health().problems, []);
        site.sql(&is_valid).unwrap() == "t"
    })
    .await;
}

on!(postgres: statistics_belong_to_the_tables_owner_so_that_a_login_can_be_dropped);
async fn statistics_belong_to_the_tables_owner_so_that_a_login_can_be_dropped(site: &Site) {
    if !has_statistics(site) {
        return;
    }
    site.sql("CREATE ROLE owner; GRANT CREATE ON SCHEMA public TO owner; CREATE USER monday IN ROLE owner").unwrap();
    let as_monday = url(site).replace("//postgres@", "//monday@");
    let run_as_monday = async || {
        let nest = site.builder().store(&as_monday).species::<small::Counter>();
        let nest = nest.local().await.unwrap();
        site.until_sql("SELECT DISTINCT stxowner::regrole FROM pg_statistic_ext", "owner").await;
        nest.leave().await.unwrap();
    };
    let first = site.builder().store(&as_monday).species::<small::Counter>().local().await.unwrap();
    until_indexes(site, 1).await;
    first.leave().await.unwrap();
    let names = site.sql("SELECT string_agg(stxname::text, ', ') FROM pg_statistic_ext").unwrap();
    site.sql(&format!("REASSIGN OWNED BY monday TO owner; DROP STATISTICS {names}")).unwrap();
    run_as_monday().await;

    // As version 0.1.7 has left them.
    for name in names.split(", ") {
        site.sql(&format!("ALTER STATISTICS {name} OWNER TO monday")).unwrap();
    }
    run_as_monday().await;
    site.sql("DROP ROLE monday").unwrap();
}

on!(postgres: statistics_keep_erased_values_until_the_next_analyze);
async fn statistics_keep_erased_values_until_the_next_analyze(site: &Site) {
    let nest = nest::<named::Counter>(site).await;
    named::create(&nest, |number| if number == 0 { "ada".into() } else { format!("n{number}") })
        .await;
    until_indexes(site, 1).await;
    site.sql("ANALYZE").unwrap();
    nest.erase("named-ada").await.unwrap();
    let has_name = "SELECT count(*) > 0 FROM pg_stats WHERE tablename = 'flock_view_rows'
                    AND concat(histogram_bounds, most_common_vals) LIKE '%named-ada%'";
    assert_eq!(site.sql(has_name).unwrap(), "t");
    site.sql("ANALYZE").unwrap();
    assert_eq!(site.sql(has_name).unwrap(), "f");
}
