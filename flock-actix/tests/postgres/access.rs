//! Users who search other schemas, can't see all rows, or lack a permission.

use flock_actix::Flock;
use flock_actix::store::StoreErrorKind::Misconfigured;
use flock_actix::watching::Problem;
use harness::Postgres;

use crate::helpers::{
    FLOCK, assert_fails, assert_refused, needs_attention, open, postgres, put, stamp, store, until,
    until_logged, with_changes, write,
};

fn url_of(server: &Postgres, user: &str) -> String {
    server.url().replace("//postgres@", &format!("//{user}@"))
}

/// A server with the bird `a`, and the URL of `ada`, who may use the tables but doesn't own them.
async fn shared() -> Option<(Postgres, String)> {
    let server = postgres("")?;
    put(&open(&server.url()).await, "a", None, 1).await.unwrap();
    server.query("CREATE USER ada; GRANT ALL ON ALL TABLES IN SCHEMA public TO ada").unwrap();
    let url = url_of(&server, "ada");
    Some((server, url))
}

#[tokio::test]
async fn another_users_search_path_makes_no_second_store() {
    let Some(server) = postgres("") else { return };
    for user in ["blue", "green"] {
        server.query(&format!("CREATE USER {user}; CREATE SCHEMA AUTHORIZATION {user}")).unwrap();
    }
    let [blue, green] = ["blue", "green"].map(|user| url_of(&server, user));
    let stores = [store(&blue), store(&green)];
    let (first, second, refusal) = match tokio::join!(stores[0].open(), stores[1].open()) {
        (Ok(()), refusal) => ("blue", "green", refusal),
        (refusal, _) => ("green", "blue", refusal),
    };
    assert_fails(refusal, Misconfigured, &format!("Add `schema={first}`"));
    let place = format!("database \"postgres\", schema {first:?}, as user {first:?}");
    until_logged(&["created a new, empty store in PostgreSQL", &place]).await;

    open(&format!("{}?schema={second}", url_of(&server, second))).await;
    open(&url_of(&server, first)).await;
    until_logged(&["opened the store in PostgreSQL", &place]).await;
    until_logged(&[&place, second, "have Flock's tables, too"]).await;
}

#[tokio::test]
async fn the_tables_of_a_later_format_go_beside_the_first() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("../stores/fixtures/format-1.sql")).unwrap();
    server.query("CREATE SCHEMA postgres").unwrap();
    open(&server.url()).await;
    let sql = "SELECT DISTINCT schemaname FROM pg_tables WHERE tablename LIKE 'flock%'";
    assert_eq!(server.query(sql).unwrap(), "public");
}

#[tokio::test]
async fn a_store_that_is_split_over_two_schemas_gets_no_second_tables() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("../stores/fixtures/format-1.sql")).unwrap();
    // What version 0.1.2 has stored for a user with a schema of their own.
    server.query("CREATE SCHEMA postgres").unwrap();
    server.query(include_str!("../../src/store/postgres/migrations/02-maps.sql")).unwrap();
    assert_refused(&format!("{}?schema=public", server.url()), "in the schema postgres").await;
    let store = open(&server.url()).await;
    assert_eq!(store.commit(FLOCK, &[with_changes(write("a", None, 1))]).await, Ok(vec![true]));
    assert_eq!(server.query("SELECT count(*) FROM postgres.flock_entries").unwrap(), "1");
}

#[actix::test]
async fn row_level_security_never_makes_a_bird_look_new() {
    let Some((server, url)) = shared().await else { return };
    let running = open(&url).await;
    let words = "row-level security may hide rows of flock_birds from the user ada";
    server.query("ALTER TABLE flock_birds ENABLE ROW LEVEL SECURITY").unwrap();
    assert_fails(stamp(&running, "a").await, Misconfigured, words);
    assert_eq!(stamp(&open(&server.url()).await, "a").await, Ok(Some(1)), "the owner sees all");
    for (change, is_harmless) in [
        ("CREATE POLICY own ON flock_birds TO postgres USING (true)", false),
        ("ALTER POLICY own ON flock_birds TO ada", true),
        ("CREATE POLICY few ON flock_birds AS RESTRICTIVE USING (name <> 'a')", false),
        ("DROP POLICY few ON flock_birds", true),
        ("ALTER POLICY own ON flock_birds USING (flock = 'hotel')", false),
        ("CREATE POLICY own ON flock_nests USING (flock = 'hotel')", false),
        ("ALTER TABLE flock_nests ENABLE ROW LEVEL SECURITY", true),
    ] {
        server.query(change).unwrap();
        if is_harmless {
            assert_eq!(stamp(&open(&url).await, "a").await, Ok(Some(1)), "{change}");
        } else {
            assert_refused(&url, words).await;
        }
    }
    assert!(Flock::builder("motel").store(&url).local().await.is_err());
}

#[actix::test]
async fn failing_expiry_and_missing_permissions_are_reported_by_name() {
    let Some((server, url)) = shared().await else { return };
    let nest = Flock::builder(FLOCK).store(&url).local().await.unwrap();
    for (permission, user, trouble) in [
        ("DELETE ON flock_receipts", "ada", "expiry fails"),
        ("EXECUTE ON FUNCTION flock_announce", "PUBLIC", "can't renew its row"),
    ] {
        server.query(&format!("REVOKE {permission} FROM {user}")).unwrap();
        until(trouble, async || needs_attention(&nest, &[trouble, permission])).await;
        until_logged(&[trouble, permission]).await;
        server.query(&format!("GRANT {permission} TO {user}")).unwrap();
    }
    // The nest doesn't run the species of the bird `a`.
    let is_about_a = |problem: &Problem| matches!(problem, Problem::UnknownStoredSpecies { .. });
    until("all is well", async || nest.health().problems.iter().all(is_about_a)).await;
    server.query("REVOKE SELECT ON flock_format FROM ada").unwrap();
    assert_refused(&url, "Grant the user ada: SELECT ON flock_format").await;
}

#[actix::test]
async fn expiry_that_keeps_timing_out_is_reported() {
    let Some(server) = postgres("max_prepared_transactions = 1") else { return };
    let nest = Flock::builder(FLOCK).store(server.url()).local().await.unwrap();
    server.query("BEGIN; LOCK flock_receipts IN SHARE MODE; PREPARE TRANSACTION 'held'").unwrap();
    until("it is reported", async || needs_attention(&nest, &["expiry fails", "lock timeout"]))
        .await;
}

#[tokio::test]
async fn a_user_who_may_not_commit_is_refused_at_the_start() {
    let Some(server) = postgres("") else { return };
    server.query("CREATE USER ada; GRANT ALL ON SCHEMA public TO ada").unwrap();
    let url = url_of(&server, "ada");
    open(&url).await;
    server.query("REVOKE EXECUTE ON FUNCTION flock_write FROM PUBLIC, ada").unwrap();
    assert_refused(&url, "Grant the user ada: EXECUTE ON FUNCTION flock_write").await;
}
