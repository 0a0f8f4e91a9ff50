//! Reports, dumps and maintenance that are in Flock's way are named.

use std::sync::Arc;

use flock_actix::store::StoreErrorKind::Unavailable;
use flock_actix::store::{MARKER_LIFE, Store};
use harness::Postgres;
use tokio_postgres::{Client, NoTls};

use crate::helpers::{
    FLOCK, assert_fails, needs_attention, open, postgres, put, stamp, store, until, until_logged,
    write,
};
use crate::server::sessions;
use crate::shelf::*;

/// A session of the application `report`.
struct Session {
    client: Client,
    /// What Flock calls it.
    name: String,
}

impl Session {
    async fn run(server: &Postgres, sql: &str) -> Self {
        let url = format!("{}?application_name=report", server.url());
        let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
        tokio::spawn(connection);
        let pid: i32 = client.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
        client.batch_execute(sql).await.unwrap();
        Self { client, name: format!("the session {pid} (user postgres, application report") }
    }
}

const SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM flock_birds";

/// Writes the bird `a` this often, and each time about a fifth of a page.
async fn keep_busy(store: &Arc<dyn Store>, commits: usize) {
    for _ in 0..commits {
        assert_eq!(put(store, "a", Some(1), 1).await, Ok(true));
    }
}

/// The warning after two rounds of a nest's periodic maintenance.
async fn warning(store: &Arc<dyn Store>) -> String {
    for _ in 0..2 {
        store.expire(FLOCK, MARKER_LIFE).await.unwrap();
    }
    store.warning().unwrap_or_default()
}

#[actix::test]
async fn health_names_an_old_snapshot_that_slows_a_busy_bird_until_it_ends() {
    let Some(server) = postgres("") else { return };
    let nest = nest(&server.url()).await;
    shelf(&nest, 0).label("x".repeat(1500)).await.unwrap();
    let report = Session::run(&server, SNAPSHOT).await;
    for _ in 0..500 {
        count(&nest, 0).await.unwrap();
    }
    let words = ["an old snapshot", &report.name, "idle in transaction"];
    until("it is reported", async || needs_attention(&nest, &words)).await;
    drop(report);
    until("it has ended", async || nest.health().problems.is_empty()).await;
}

#[tokio::test]
async fn only_a_snapshot_that_hurts_is_named_also_to_another_user() {
    let Some(server) = postgres("") else { return };
    server.query("CREATE USER ada; GRANT CREATE ON SCHEMA public TO ada").unwrap();
    let store = open(&server.url().replace("//postgres@", "//ada@")).await;
    put(&store, "a", None, 1).await.unwrap();
    keep_busy(&store, 500).await;
    assert_eq!(warning(&store).await, "", "a busy bird alone");

    let report = Session::run(&server, SNAPSHOT).await;
    keep_busy(&store, 20).await;
    let _later = Session::run(&server, SNAPSHOT).await;
    assert_eq!(warning(&store).await, "", "a snapshot and few changes");
    keep_busy(&store, 500).await;
    let text = warning(&store).await;
    assert!(text.contains(&report.name), "{text}");

    server.query("REVOKE SELECT ON pg_stat_activity FROM PUBLIC").unwrap();
    assert_eq!((warning(&store).await, store.reconnects()), (String::new(), 0));
}

#[tokio::test]
async fn a_prepared_transaction_that_slows_the_search_for_due_birds_is_named() {
    let Some(server) = postgres("max_prepared_transactions = 1") else { return };
    let store = open(&server.url()).await;
    server.query("BEGIN; PREPARE TRANSACTION 'forgotten'").unwrap();
    // Many birds, each of which is due only once.
    let birds = |seen, wake_at| {
        let bird = |n: i32| {
            let mut bird = write(&n.to_string(), seen, 1);
            bird.row.wake_at = wake_at;
            bird
        };
        (0..800).map(bird).collect::<Vec<_>>()
    };
    store.commit(FLOCK, &birds(None, Some(1))).await.unwrap();
    store.commit(FLOCK, &birds(Some(1), None)).await.unwrap();
    let text = warning(&store).await;
    assert!(text.contains("the prepared transaction 'forgotten'"), "{text}");
}

#[tokio::test]
async fn a_start_that_waits_for_a_vacuum_names_it_and_holds_up_no_commit() {
    let Some(server) = postgres("autovacuum = off") else { return };
    let running = open(&server.url()).await;
    let birds: Vec<_> = (0..5000).map(|n| write(&n.to_string(), None, 1)).collect();
    running.commit(FLOCK, &birds).await.unwrap();
    // This leaves a migration pending that adds a trigger.
    server.query("DROP FUNCTION flock_list_receipts, flock_remove_copies CASCADE").unwrap();
    let vacuum =
        Session::run(&server, "SET vacuum_cost_delay = 100; SET vacuum_cost_limit = 1").await;
    let start = async {
        let vacuums = || server.query("SELECT count(*) FROM pg_stat_progress_vacuum").unwrap();
        until("it runs", async || vacuums() == "1").await;
        let new = store(&server.url());
        let (opened, ()) = tokio::join!(new.open(), async {
            until("it waits", async || sessions(&server, "wait_event_type = 'Lock'") == 1).await;
            let wanted = server.query("SELECT mode FROM pg_locks WHERE NOT granted").unwrap();
            assert_eq!(
                wanted, "ShareUpdateExclusiveLock",
                "commits would wait behind a stronger lock"
            );
            assert_eq!(put(&running, "a", None, 1).await, Ok(true));
        });
        assert_fails(opened, Unavailable, &format!("{}, running VACUUM", vacuum.name));
        server.query("SELECT pg_cancel_backend(pid) FROM pg_stat_progress_vacuum").unwrap();
        new.open().await.unwrap();
    };
    tokio::join!(vacuum.client.batch_execute("VACUUM flock_birds"), start).0.unwrap_err();
}

#[tokio::test]
async fn the_holder_of_a_locked_row_or_table_is_named() {
    let Some(server) = postgres("max_prepared_transactions = 1") else { return };
    let store = open(&server.url()).await;
    put(&store, "a", None, 1).await.unwrap();
    let reader = Session::run(&server, SNAPSHOT).await;
    let locker = Session::run(&server, "BEGIN; SELECT FROM flock_birds FOR UPDATE").await;
    assert_fails(put(&store, "a", Some(1), 2).await, Unavailable, &locker.name);

    locker.client.batch_execute("LOCK flock_birds IN SHARE MODE").await.unwrap();
    let error = put(&store, "b", None, 1).await.unwrap_err().to_string();
    assert!(error.contains(&locker.name) && !error.contains(&reader.name), "{error}");

    drop(reader);
    locker.client.batch_execute("LOCK flock_birds; PREPARE TRANSACTION 'held'").await.unwrap();
    assert_fails(stamp(&store, "a").await, Unavailable, "the prepared transaction 'held'");
}

#[tokio::test]
async fn a_url_that_leaves_other_libraries_unprotected_is_warned_of() {
    let Some(server) = postgres("") else { return };
    // Whether it opens depends on the machine's authorities.
    let _ = store(&format!("{}?sslrootcert=system", server.url())).open().await;
    until_logged(&["sqlx accepts any", "Write `sslmode=verify-full`"]).await;
}
