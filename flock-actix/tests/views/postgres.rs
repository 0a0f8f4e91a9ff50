//! Roles, indexes, locks and plans in PostgreSQL.

use std::time::{Duration, Instant};

use flock_actix::views::ViewError;
use futures_util::future::join_all;
use harness::PATIENCE;
use tokio_postgres::{Client, NoTls};

use crate::shop::*;
use crate::site::{Site, filled, missing, until_reported};
use crate::waiting::eventually;

pub(crate) fn url(site: &Site) -> String {
    let Site::Postgres(server) = site else { unreachable!() };
    server.url()
}

/// Begins a transaction with these statements. It lasts until the client is dropped.
pub(crate) async fn hold(site: &Site, sql: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(site), NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(&format!("BEGIN; {sql}")).await.unwrap();
    client
}

/// What Flock calls this client's session.
pub(crate) async fn session(client: &Client) -> String {
    let pid: i32 = client.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    format!("the session {pid} (")
}

on!(postgres: a_read_only_role_keeps_its_grant_when_the_columns_change);
async fn a_read_only_role_keeps_its_grant_when_the_columns_change(site: &Site) {
    let nest = site.nest(all_views).await;
    place(&nest, 1, "ada", 700).await;
    site.sql("CREATE ROLE \"Reports\"; GRANT SELECT ON shop_orders TO \"Reports\"; CREATE VIEW mine AS SELECT cents FROM shop_orders").unwrap();
    let read = |from| site.sql(&format!("SET ROLE \"Reports\"; SELECT * FROM {from}"));
    assert!(read("shop_orders").unwrap().ends_with("order-1|ada|700|1"));
    assert!(read("flock_view_rows").unwrap_err().contains("permission denied"));
    assert!(
        site.sql("DELETE FROM shop_orders").is_err(),
        "not even the owner can write through it"
    );
    nest.leave().await.unwrap();

    let nest = site.nest(|nest| nest.view::<InEuros>()).await;
    until_reported(&nest, &["orders", "other objects depend on it"]).await;
    site.sql("DROP VIEW mine").unwrap();
    site.until_sql("SELECT euros FROM shop_orders", "7").await;
    assert!(read("shop_orders").unwrap().ends_with("order-1|7"));
}

on!(postgres: a_user_without_permissions_for_views_commits_as_before);
async fn a_user_without_permissions_for_views_commits_as_before(site: &Site) {
    site.nest(no_views).await.leave().await.unwrap();
    site.sql("CREATE ROLE clerk LOGIN; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO clerk").unwrap();
    let clerk =
        || site.builder().species::<Order>().store(url(site).replace("//postgres@", "//clerk@"));
    let refusal = async || {
        format!("{:#}", anyhow::Error::from(all_views(clerk()).local().await.unwrap_err()))
    };
    assert!(refusal().await.contains("needs CREATE on the schema"));
    site.nest(all_views).await.leave().await.unwrap();
    assert!(refusal().await.contains("ON flock_view_rows"));

    let nest = clerk().local().await.unwrap();
    place(&nest, 1, "ada", 5).await;
    nest.leave().await.unwrap();
    assert_eq!(site.sql("SELECT DISTINCT missing FROM flock_view_status").unwrap(), "1");
    site.sql("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO clerk")
        .unwrap();
    assert_eq!(ids(&filled(&all_views(clerk()).local().await.unwrap()).await), [1]);
}

on!(postgres: slow_queries_and_a_new_index_delay_no_commit_and_no_wake);
async fn slow_queries_and_a_new_index_delay_no_commit_and_no_wake(site: &Site) {
    let nest = site.nest(all_views).await;
    // Each query now waits for a lock that the test has.
    site.sql(
        "CREATE FUNCTION slow() RETURNS bigint LANGUAGE sql SET lock_timeout = 0 AS 'SELECT pg_advisory_xact_lock(7); SELECT 0::bigint';
         CREATE OR REPLACE VIEW flock_view_missing AS SELECT id, flock, name, is_shown, slow() AS missing, slow() AS at_least FROM flock_views",
    )
    .unwrap();
    let (lock, builder) =
        (hold(site, "SELECT pg_advisory_xact_lock(7)").await, hold(site, "COMMIT").await);
    let guide = std::fs::read_to_string("src/views.rs").unwrap().replace("/// ", "");
    let create_index = guide.lines().find(|line| line.starts_with("CREATE INDEX")).unwrap();
    // Count only the lock waits of the queries and the index build. The nest's background work may wait for locks, too.
    let pid: i32 = builder.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let waiting = &format!(
        "SELECT count(*) FROM pg_locks
         WHERE NOT granted AND (locktype = 'advisory' AND objid = 7 OR pid = {pid})"
    );
    let calls = async {
        site.until_sql(waiting, "4").await;
        let calls = async {
            site.until_sql(waiting, "5").await;
            // Place only 50 orders here, because the blocked queries time out after 30 s.
            place_all(&nest, 0..50).await;
            assert_eq!(site.sql(waiting).unwrap(), "5");
            drop(lock);
        };
        tokio::join!(builder.batch_execute(create_index), calls).0.unwrap();
    };
    let (counts, ()) = tokio::join!(join_all((0..20).map(|_| nest.view::<Tag>().count())), calls);
    assert_eq!(counts, vec![Ok(0); 20]);
    // The planner uses no index for a small table.
    place_all(&nest, 50..500).await;
    assert!(
        site.sql("ANALYZE; EXPLAIN SELECT * FROM shop_orders WHERE id = 7")
            .unwrap()
            .contains("orders_by_id")
    );
}

on!(postgres: a_commit_that_is_under_way_when_a_view_is_declared_is_not_missed);
async fn a_commit_that_is_under_way_when_a_view_is_declared_is_not_missed(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Tag>()).await;
    place(&nest, 1, "ada", 5).await;
    nest.leave().await.unwrap();
    let copy = "INSERT INTO flock_birds SELECT flock, 'order-0', species, 1, status, slot, NULL, NULL, record FROM flock_birds";
    let writer = hold(site, copy).await;
    let commit = async {
        let waiting =
            async || writer.execute("SELECT FROM pg_locks WHERE NOT granted", &[]).await.unwrap();
        eventually(async || waiting().await == 1).await;
        writer.batch_execute("COMMIT").await.unwrap();
    };
    let (nest, ()) = tokio::join!(site.nest(all_views), commit);
    assert_eq!(filled::<ByCustomer>(&nest).await.len(), 2);
}

on!(postgres: a_start_with_a_new_view_names_the_session_that_it_waits_for);
async fn a_start_with_a_new_view_names_the_session_that_it_waits_for(site: &Site) {
    let assert_refused_for = async |sql| {
        let holder = hold(site, sql).await;
        let refusal = all_views(site.builder()).local().await.unwrap_err();
        let refusal = format!("{:#}", anyhow::Error::from(refusal));
        assert!(refusal.contains(&session(&holder).await), "{refusal}");
        holder.batch_execute("ROLLBACK").await.unwrap();
    };
    site.nest(no_views).await.leave().await.unwrap();
    // The lock of a `VACUUM` is in the way of the first view, and a writer in that of a later one.
    assert_refused_for("LOCK flock_birds IN SHARE UPDATE EXCLUSIVE MODE").await;
    let nest = site.nest(|nest| nest.view::<Tag>()).await;
    place(&nest, 1, "ada", 5).await;
    nest.leave().await.unwrap();
    assert_refused_for("UPDATE flock_birds SET stamp = stamp").await;
}

on!(postgres: a_locked_or_refused_row_keeps_no_other_bird_out_of_a_view);
async fn a_locked_or_refused_row_keeps_no_other_bird_out_of_a_view(site: &Site) {
    let nest = site.nest(|nest| nest.view::<Tag>()).await;
    place_all(&nest, 0..20).await;
    nest.leave().await.unwrap();
    site.sql("ALTER TABLE flock_view_rows ADD CONSTRAINT picky CHECK (name <> 'order-1')").unwrap();
    let lock = hold(site, "SELECT FROM flock_birds WHERE name = 'order-0' FOR UPDATE").await;
    let nest = site.nest(|nest| nest.view::<ByCustomer>()).await;
    site.until_sql("SELECT count(*) FROM shop_orders_partial", "18").await;
    assert_eq!(missing::<ByCustomer>(&nest).await, 2);
    drop(lock);
    until_reported(&nest, &["can't be filled", "order-1", "picky"]).await;
}

on!(postgres: no_operation_reads_through_a_large_view);
async fn no_operation_reads_through_a_large_view(site: &Site) {
    let nest = site.nest(all_views).await;
    let work = async |id| {
        place(&nest, id, "ada", 5).await;
        order(&nest, id).set_lines(0..2, Some(1)).deadline(PATIENCE).await.unwrap();
        order(&nest, id).set_lines(0..1, None).await.unwrap();
        site.sql("UPDATE flock_birds SET stamp = stamp").unwrap();
        nest.view::<ByCustomer>().filled().await.unwrap();
        assert_eq!(nest.view::<ByCustomer>().key("ada").count().await, Ok(1));
        nest.view::<ByCustomer>().key("ada").rev().page(5).await.unwrap();
        order(&nest, id).cancel().await.unwrap();
    };
    // The plans are made while the tables are empty.
    site.sql("ANALYZE").unwrap();
    work(1).await;
    site.sql("INSERT INTO flock_view_rows SELECT id, 'other-' || n, '', 0, 'z' || int4send(n), '', '{}' FROM flock_views, generate_series(1, 5000) AS n").unwrap();
    work(2).await;
    nest.leave().await.unwrap();
    drop(nest);
    // A session reports its statistics when it ends.
    site.until_sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()", "0").await;
    // Before version 15, the statistics lag by up to 500 ms. They are current once they count this insert.
    site.sql("CREATE TABLE last AS SELECT 1").unwrap();
    site.until_sql("SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'last'", "1").await;
    let read = site.sql("SELECT max(seq_tup_read) + sum(idx_tup_read) FROM pg_stat_user_tables AS t JOIN pg_stat_user_indexes USING (relid) WHERE t.relname = 'flock_view_rows'");
    assert!((1..1000).contains(&read.clone().unwrap().parse::<u32>().unwrap()), "{read:?}");
}

on!(postgres: a_declaration_that_fails_is_reported_and_repeated_after_pauses);
async fn a_declaration_that_fails_is_reported_and_repeated_after_pauses(site: &Site) {
    let (nest, begun) = (site.nest(all_views).await, Instant::now());
    site.sql(
        "CREATE SEQUENCE attempts;
         ALTER TABLE flock_views ADD CONSTRAINT picky CHECK (declared_at < '2000-01-01') NOT VALID;
         DELETE FROM flock_views;
         ALTER TABLE flock_views ADD CONSTRAINT counting CHECK (nextval('attempts') > 0)",
    )
    .unwrap();
    until_reported(&nest, &["the view orders", "can't be declared", "picky"]).await;
    site.until_sql("SELECT last_value > 2 * 3 FROM attempts", "t").await; // two rounds of three views
    assert!(begun.elapsed() >= Duration::from_secs(6), "each attempt makes all commits wait");
    site.sql("ALTER TABLE flock_views DROP CONSTRAINT picky").unwrap();
    site.until_sql("SELECT count(*) FROM flock_views", "3").await;
    eventually(async || nest.health().problems.is_empty()).await;
}

on!(counting_statements: idle_fills_do_not_list_the_views);
async fn idle_fills_do_not_list_the_views(site: &Site) {
    let _nest = site.nest(all_views).await;
    site.sql("CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()").unwrap();
    let calls =
        |part| format!("(SELECT sum(calls) FROM pg_stat_statements WHERE query LIKE '%{part}%')");
    let (passes, lists) = (calls("flock_view_list_gaps"), calls("ORDER BY number"));
    site.until_sql(&format!("SELECT {passes} >= 20"), "t").await;
    assert_eq!(site.sql(&format!("SELECT {lists} < {passes}")).unwrap(), "t");
}

on!(postgres: deleting_a_sleeping_bird_with_views_of_maps_counts_as_huge);
async fn deleting_a_sleeping_bird_with_views_of_maps_counts_as_huge(site: &Site) {
    let nest = site.nest(all_views).await;
    order(&nest, 1).tag("red".into()).await.unwrap();
    nest.leave().await.unwrap();
    site.sql(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(7); RETURN OLD; END';
         CREATE TRIGGER slow BEFORE DELETE ON flock_view_rows FOR EACH ROW EXECUTE FUNCTION slow()",
    )
    .unwrap();
    let nest = site.nest(all_views).await;
    let _ = tokio::join!(nest.delete("order-1"), until_reported(&nest, &["order-1", "takes long"]));
    site.until_sql("SELECT count(*) FROM shop_tags", "0").await;
}

on!(postgres: the_server_ends_a_count_that_takes_too_long);
async fn the_server_ends_a_count_that_takes_too_long(site: &Site) {
    site.nest(all_views).await.leave().await.unwrap();
    site.sql(
        "CREATE FUNCTION slow() RETURNS bigint LANGUAGE sql AS 'SELECT pg_sleep(600); SELECT 0::bigint';
         CREATE OR REPLACE VIEW flock_view_missing AS SELECT id, flock, name, is_shown, slow() AS missing, slow() AS at_least FROM flock_views;
         CREATE ROLE hasty LOGIN SUPERUSER; ALTER ROLE hasty SET statement_timeout = '5s'",
    )
    .unwrap();
    let nest = site.nest(no_views).await;
    let hasty = site.builder().name("hasty").store(url(site).replace("//postgres@", "//hasty@"));
    let hasty = hasty.local().await.unwrap();
    let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    let count_hastily = async {
        site.until_sql(sleeping, "2").await;
        let error = hasty.view::<Tag>().count().await.unwrap_err();
        assert!(format!("{error:?}").contains("statement timeout"), "{error:?}");
    };
    let (count, wait, ()) =
        tokio::join!(nest.view::<Tag>().count(), nest.view::<Tag>().filled(), count_hastily);
    assert!(matches!((&count, &wait), (Err(ViewError::Store(_)), Err(ViewError::Store(_)))));
    site.until_sql(sleeping, "0").await;
}
