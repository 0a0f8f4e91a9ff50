//! How many connections a nest has, and which of them prepare their statements.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use flock_actix::store::{Store, StoreSource};
use futures_util::future::join_all;
use harness::{Pooler, Postgres};
use tokio::time::sleep;

use crate::helpers::{open, postgres, put, skip, stamp, until};
use crate::server::sessions;

/// Runs this statement within each commit of a new bird.
async fn on_insert(server: &Postgres, statement: &str) {
    open(&server.url()).await;
    let trigger = format!(
        "CREATE FUNCTION spy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN NEW; END $$;
         CREATE TRIGGER spy BEFORE INSERT ON flock_birds FOR EACH ROW EXECUTE FUNCTION spy()"
    );
    server.query(&trigger).unwrap();
    until("its connections are closed", async || sessions(server, "true") == 0).await;
}

async fn slow_server() -> Option<Postgres> {
    let server = postgres("")?;
    on_insert(&server, "PERFORM pg_sleep(0.2)").await;
    Some(server)
}

/// Commits in both lanes, and reads meanwhile.
async fn keep_busy(store: &Arc<dyn Store>) {
    let work = async |name| {
        for _ in 0..3 {
            assert_eq!(put(store, name, None, 1).await, Ok(true));
            assert_eq!(stamp(store, name).await, Ok(Some(1)));
        }
    };
    // A read that is dropped would close its connection.
    let is_done = Cell::new(false);
    let read = async {
        while !is_done.get() {
            assert_eq!(stamp(store, "absent").await, Ok(None));
        }
    };
    let commit = async {
        join_all(["a", "b", "c", "d"].map(work)).await;
        is_done.set(true);
    };
    tokio::join!(commit, read);
}

#[tokio::test]
async fn a_busy_nest_opens_further_connections_and_an_idle_one_keeps_two() {
    let Some(server) = slow_server().await else { return };
    let store = open(&server.url()).await;
    until("it has more", async || {
        keep_busy(&store).await;
        sessions(&server, "true") > 2
    })
    .await;
    assert!(sessions(&server, "true") <= 4);
    until("two are left", async || sessions(&server, "true") == 2).await;
    assert_eq!(store.reconnects(), 0, "a connection that was closed isn't lost");
    drop(store);
    until("all are closed", async || sessions(&server, "true") == 0).await;
}

#[tokio::test]
async fn the_url_caps_the_connections() {
    let Some(server) = slow_server().await else { return };
    let store = open(&format!("{}?max_connections=2", server.url())).await;
    keep_busy(&store).await;
    assert!(sessions(&server, "true") <= 2);
    let too_few = StoreSource::from(format!("{}?max_connections=1", server.url())).into_store();
    assert!(too_few.unwrap_err().to_string().contains("at least 2"));
}

#[tokio::test]
async fn a_nest_that_gets_one_connection_goes_on_with_that() {
    let Some(server) = slow_server().await else { return };
    let user =
        "CREATE USER ada CONNECTION LIMIT 1; GRANT ALL ON ALL TABLES IN SCHEMA public TO ada";
    server.query(user).unwrap();
    keep_busy(&open(&server.url().replace("//postgres@", "//ada@")).await).await;
}

/// `limit` leaves the user `ada` six connections, after two nests have opened three or more each.
async fn assert_busy_nests_make_room(limit: &str) {
    let Some(server) = slow_server().await else { return };
    server.query("CREATE USER ada; GRANT ALL ON ALL TABLES IN SCHEMA public TO ada").unwrap();
    let url = server.url().replace("//postgres@", "//ada@");
    let busy = [open(&url).await, open(&url).await];
    let commit = async |store, name: &str| {
        loop {
            assert_eq!(put(store, name, None, 1).await, Ok(true));
        }
    };
    let read = async |store| {
        loop {
            assert_eq!(stamp(store, "absent").await, Ok(None));
            sleep(Duration::from_millis(10)).await;
        }
    };
    let work = async |store, [a, b]: [&str; 2]| {
        tokio::join!(commit(store, a), commit(store, b), read(store));
    };
    let until_sessions = async |wanted: RangeInclusive<usize>| {
        until(&format!("there are {wanted:?} sessions"), async || {
            sleep(Duration::from_millis(300)).await;
            wanted.contains(&sessions(&server, "true"))
        })
        .await;
    };
    let start_third = async {
        until_sessions(6..=8).await;
        server.query(limit).unwrap();
        until_sessions(4..=4).await;
        assert_eq!(put(&open(&url).await, "e", None, 1).await, Ok(true));
        server.query(&limit.replace('6', "-1")).unwrap();
        until_sessions(6..=8).await;
    };
    tokio::select! {
        () = work(&busy[0], ["a", "b"]) => {}
        () = work(&busy[1], ["c", "d"]) => {}
        () = start_third => {}
    }
}

#[tokio::test]
async fn busy_nests_leave_room_for_another_within_the_limit_of_their_role() {
    assert_busy_nests_make_room("ALTER USER ada CONNECTION LIMIT 6").await;
}

#[tokio::test]
async fn busy_nests_leave_room_for_another_within_the_limit_of_their_database() {
    assert_busy_nests_make_room("ALTER DATABASE postgres CONNECTION LIMIT 6").await;
}

#[tokio::test]
async fn a_busy_nest_leaves_room_for_another_within_the_limit_of_the_server() {
    let settings = "max_connections = 7\nsuperuser_reserved_connections = 3";
    let Some(server) = postgres(settings) else { return };
    on_insert(&server, "PERFORM pg_sleep(0.2)").await;
    let store = open(&server.url()).await;
    keep_busy(&store).await;
    assert_eq!(sessions(&server, "true"), 2);
}

#[tokio::test]
async fn only_a_direct_connection_prepares_its_statements() {
    if !Pooler::is_installed() {
        return skip("pgbouncer");
    }
    let Some(server) = postgres("") else { return };
    on_insert(&server, "NEW.stamp := (SELECT count(*) FROM pg_prepared_statements)").await;
    let pooler = Pooler::start(&server, "postgres", 1).unwrap();
    let never = format!("{}?prepare=never", server.url());
    for (name, url, prepared) in [("a", server.url(), 1), ("b", never, 0), ("c", pooler.url(), 0)] {
        let store = open(&url).await;
        put(&store, name, None, 7).await.unwrap();
        assert_eq!(stamp(&store, name).await, Ok(Some(prepared)), "{url}");
    }
    let mistaken = open(&format!("{}?prepare=always", pooler.url())).await;
    let error = put(&mistaken, "d", None, 7).await.unwrap_err().to_string();
    assert!(error.contains("prepare=never"), "{error}");
}
