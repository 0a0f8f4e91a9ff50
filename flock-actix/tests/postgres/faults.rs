//! The PostgreSQL store when its server is killed, frozen, full or locked.

use flock_actix::store::StoreErrorKind::{OutcomeUnknown, Unavailable};
use harness::Postgres;

use crate::helpers::{
    FLOCK, assert_fails, clearing_a_range, in_time, name, open, postgres, put, stamp, store, until,
    with_changes, write,
};
use crate::server::sessions;

/// Lets another session run `sql`, and keep its locks until [`release`].
pub(crate) fn hold(server: &Postgres, sql: &str) {
    server.query(&format!("BEGIN; {sql}; PREPARE TRANSACTION 'held'")).unwrap();
}

pub(crate) fn release(server: &Postgres) {
    server.query("ROLLBACK PREPARED 'held'").unwrap();
}

pub(crate) const CAN_HOLD: &str = "max_prepared_transactions = 1";

/// Lets commits wait for a lock long enough for a test to see them.
fn wait_longer(server: &Postgres) {
    server.query("ALTER FUNCTION flock_write SET lock_timeout = 3000").unwrap();
}

async fn until_blocked(server: &Postgres, count: usize) {
    let blocked = async || sessions(server, "wait_event_type = 'Lock'") == count;
    until(&format!("{count} sessions wait for a lock"), blocked).await;
}

#[tokio::test]
async fn commits_survive_a_kill_and_the_store_connects_again() {
    let Some(mut server) = postgres("synchronous_commit = off\nwal_writer_delay = 10s") else {
        return;
    };
    let store = open(&server.url()).await;
    put(&store, "a", None, 1).await.unwrap();
    server.kill().unwrap();
    assert_fails(stamp(&store, "a").await, Unavailable, "PostgreSQL at");
    assert_fails(put(&store, "a", Some(1), 2).await, Unavailable, "error connecting");
    server.restart().unwrap();
    assert_eq!(put(&store, "a", Some(1), 3).await, Ok(true));
}

#[tokio::test]
async fn a_commit_whose_session_ends_has_an_unknown_outcome() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    wait_longer(&server);
    hold(&server, "LOCK flock_birds");
    let (result, ()) = tokio::join!(put(&store, "a", None, 1), async {
        until_blocked(&server, 1).await;
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                   WHERE application_name = 'flock'";
        server.query(sql).unwrap();
    });
    assert_fails(result, OutcomeUnknown, "terminating connection");
    release(&server);
    assert_eq!(put(&store, "a", None, 1).await, Ok(true));
}

#[tokio::test]
async fn operations_on_a_frozen_server_end_in_time() {
    let Some(server) = postgres("") else { return };
    let url = server.url();
    let (writer, reader, new) = (open(&url).await, open(&url).await, store(&url));
    server.freeze().unwrap();
    let all = async {
        tokio::join!(put(&writer, "a", None, 1), stamp(&reader, "a"), put(&new, "b", None, 1))
    };
    let (sent, loaded, unsent) = in_time(all).await;
    assert_fails(sent, OutcomeUnknown, "didn't answer in time");
    assert_fails(loaded, Unavailable, "didn't answer in time");
    assert_fails(unsent, Unavailable, "didn't answer in time");
    server.thaw().unwrap();
    assert_eq!(put(&writer, "a", None, 1).await, Ok(true));
    assert_eq!(stamp(&reader, "b").await, Ok(None));
}

#[tokio::test]
async fn a_locked_row_fails_commits_without_effect_and_does_not_delay_loads() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    put(&store, "a", None, 1).await.unwrap();
    put(&store, "b", None, 1).await.unwrap();
    wait_longer(&server);
    hold(&server, "SELECT FROM flock_birds FOR UPDATE");
    let mut commits = Box::pin(async {
        tokio::join!(put(&store, "a", Some(1), 2), put(&store, "b", Some(1), 2))
    });
    tokio::select! {
        biased;
        results = &mut commits => panic!("the commits ended before the load: {results:?}"),
        loaded = async { until_blocked(&server, 2).await; stamp(&store, "a").await } => {
            assert_eq!(loaded, Ok(Some(1)));
        }
    }
    assert_eq!(sessions(&server, "wait_event_type = 'Lock'"), 2, "the load hasn't waited");
    assert_fails(commits.await.0, Unavailable, "lock timeout");
    release(&server);
    assert_eq!(put(&store, "a", Some(1), 4).await, Ok(true));
}

#[tokio::test]
async fn a_commit_names_the_birds_whose_rows_are_locked_but_none_for_a_locked_table() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let (store, odd) = (open(&server.url()).await, "it's \\x27 é");
    store.commit(FLOCK, &[write(odd, None, 1), write("b", None, 1)]).await.unwrap();
    let batch = [write(odd, Some(1), 2), write("b", Some(1), 2), write("new", None, 1)];
    for (lock, culprits) in [
        ("SELECT FROM flock_birds WHERE name <> 'b' FOR SHARE", Some(&[name(odd)][..])),
        ("LOCK flock_birds IN SHARE MODE", None),
    ] {
        hold(&server, lock);
        let error = store.commit(FLOCK, &batch).await.unwrap_err();
        assert_eq!((error.kind(), error.culprits()), (Unavailable, culprits), "{error}");
        release(&server);
        assert_eq!(stamp(&store, "b").await, Ok(Some(1)));
    }
}

#[tokio::test]
async fn locked_entries_fail_the_clearing_of_a_range_without_effect() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    store.commit(FLOCK, &[with_changes(write("a", None, 1))]).await.unwrap();
    for lock in ["SELECT FROM flock_entries FOR UPDATE", "LOCK flock_entries"] {
        hold(&server, lock);
        let result = store.commit(FLOCK, &[clearing_a_range(write("a", Some(1), 2))]).await;
        assert_fails(result, Unavailable, "lock timeout");
        release(&server);
        assert_eq!(stamp(&store, "a").await, Ok(Some(1)));
    }
}

#[tokio::test]
async fn a_range_is_cleared_of_what_was_written_while_the_commit_waited() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    store.commit(FLOCK, &[with_changes(write("a", None, 1))]).await.unwrap();
    // What a late attempt of that commit does, if it was the first of a map.
    let repeat = "UPDATE flock_birds SET stamp = 1; DELETE FROM flock_entries;
                  INSERT INTO flock_entries VALUES ('hotel', 'a', 'key', 'value')";
    wait_longer(&server);
    hold(&server, repeat);
    let writes = [clearing_a_range(write("a", Some(1), 2))];
    let (result, ()) = tokio::join!(store.commit(FLOCK, &writes), async {
        until_blocked(&server, 1).await;
        server.query("COMMIT PREPARED 'held'").unwrap();
    });
    assert_eq!(result, Ok(vec![true]));
    assert_eq!(store.entries(FLOCK, &name("a"), &[], 10).await, Ok(vec![]));
}

#[tokio::test]
async fn a_dropped_operation_leaves_no_session_behind() {
    let Some(server) = postgres(CAN_HOLD) else { return };
    let store = open(&server.url()).await;
    hold(&server, "LOCK flock_birds");
    tokio::select! {
        loaded = stamp(&store, "a") => panic!("the load didn't wait: {loaded:?}"),
        () = until_blocked(&server, 1) => {}
    }
    assert_eq!(store.nests("hotel").await, Ok(vec![]));
    until_blocked(&server, 0).await;
}

#[tokio::test]
async fn a_full_disk_fails_commits_until_there_is_space() {
    let Some(server) = postgres("") else { return };
    let store = open(&server.url()).await;
    // The error with which the server refuses to extend a table.
    let full = "
        CREATE FUNCTION no_space() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE disk_full; END $$;
        CREATE TRIGGER no_space BEFORE INSERT ON flock_birds EXECUTE FUNCTION no_space()";
    server.query(full).unwrap();
    assert_fails(put(&store, "a", None, 1).await, Unavailable, "Free some space");
    server.query("DROP FUNCTION no_space CASCADE").unwrap();
    assert_eq!(put(&store, "a", None, 2).await, Ok(true));
}
