//! The SQL stores refuse a starting nest of version 0.1.8 while a later version runs. That version makes no such check
//! itself, and a local nest dials nobody.

use flock_actix::store::{NestRow, Store, StoreErrorKind};
use harness::TempDir;

use crate::helpers::{FLOCK, open, postgres};

/// The highest bits in the ids of the two versions.
const OLDER: u64 = 0xf10c_4b90_0000_0000;
const NEWER: u64 = 0xf10c_4ba0_0000_0000;

/// `age_rows` makes all rows of nests 7 s older.
async fn check(store: &dyn Store, age_rows: impl FnOnce()) {
    let announce = async |flock: &str, id| {
        store.announce(flock, &NestRow { id, name: "nest".into(), address: None }).await
    };
    announce(FLOCK, OLDER | 1).await.unwrap();
    announce(FLOCK, NEWER | 1).await.unwrap();
    let error = announce(FLOCK, OLDER | 2).await.unwrap_err();
    assert!(error.to_string().contains("stop all its nests"), "{error}");
    // A starting nest tries again, and so waits for a dead nest's row to grow stale.
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);

    announce(FLOCK, OLDER | 1).await.expect("a running nest renews its row");
    announce("other", OLDER | 2).await.expect("other flocks have their own versions");
    announce(FLOCK, NEWER | 2).await.expect("the later version goes on");
    age_rows();
    announce(FLOCK, OLDER | 2).await.expect("the rows of dead nests refuse nobody");
}

#[tokio::test]
async fn sqlite_refuses_a_starting_nest_of_0_1_8_beside_a_later_version() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("flock.db");
    let age_rows = || {
        let sql = "UPDATE flock_nests SET announced_at = announced_at - 7000000";
        rusqlite::Connection::open(&file).unwrap().execute_batch(sql).unwrap();
    };
    check(&*open(&format!("sqlite:{}", file.display())).await, age_rows).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_refuses_a_starting_nest_of_0_1_8_beside_a_later_version() {
    let Some(server) = postgres("") else { return };
    let age_rows = || {
        server
            .query("UPDATE flock_nests SET announced_at = announced_at - interval '7 s'")
            .unwrap();
    };
    check(&*open(&server.url()).await, age_rows).await;
}

/// Replacing a function clears its settings, among them the limit on waiting for a lock.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_check_of_versions_keeps_the_settings_of_the_function_that_it_replaces() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    let settings = |name: &str| {
        server.query(&format!("SELECT proconfig FROM pg_proc WHERE proname = '{name}'")).unwrap()
    };
    assert!(settings("flock_announce").contains("lock_timeout=3000"));
    assert_eq!(settings("flock_announce"), settings("flock_withdraw"));
}
