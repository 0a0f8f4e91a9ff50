//! The PostgreSQL store: settings that it refuses or overrides, and what it costs the server.

use flock_actix::store::NestRow;
use flock_actix::store::StoreErrorKind::{Misconfigured, Unavailable};
use harness::Postgres;
use tokio::task::JoinSet;

use crate::helpers::{
    FLOCK, MANY_ROWS, assert_fails, assert_refused, clearing_a_range, open, postgres, put, stamp,
    store, until, use_a_large_store, with_changes, write, write_model,
};

pub(crate) fn sessions(server: &Postgres, condition: &str) -> usize {
    let sql = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'flock'";
    server.query(&format!("{sql} AND {condition}")).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_wrong_login_is_refused_with_the_cause() {
    let Some(mut server) = postgres("") else { return };
    server.query("CREATE USER ada PASSWORD 'hunter2@/%'").unwrap();
    server.query("CREATE DATABASE hotel OWNER ada").unwrap();
    server.query("CREATE DATABASE latin TEMPLATE template0 ENCODING LATIN1").unwrap();
    server.query("REVOKE CREATE ON SCHEMA public FROM PUBLIC").unwrap();
    let rules = "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256";
    server.write_file("pg_hba.conf", rules).unwrap();
    let port = server.listen().unwrap();
    let url = |login: &str, rest: &str| format!("postgres://{login}@127.0.0.1:{port}/{rest}");
    let ada = "ada:hunter2%40%2F%25";

    open(&format!(" \"{}\"\r\n", url(ada, "hotel"))).await;
    assert_refused(&url("ada:hunter2", "hotel"), "password authentication failed").await;
    assert_refused(&url("ada", "hotel"), "password missing").await;
    assert_refused(&url(ada, "motel"), "does not exist. Create the database").await;
    assert_refused(&url(ada, "latin"), "encoding LATIN1").await;
    assert_refused(&url(ada, "postgres"), "ada: CREATE ON SCHEMA public").await;
    assert_refused(&url(ada, "hotel?sslmode=require"), "does not support TLS").await;

    // Tables that another user has made need only these grants.
    open(&server.url()).await;
    let tables = "flock_birds, flock_nests, flock_entries, flock_receipts, flock_trash";
    server.query(&format!("GRANT SELECT ON flock_format, {tables} TO ada")).unwrap();
    assert_refused(&url(ada, "postgres"), "DELETE, INSERT, UPDATE ON flock_nests").await;
    server.query(&format!("GRANT INSERT, UPDATE, DELETE ON {tables} TO ada")).unwrap();
    assert_eq!(put(&open(&url(ada, "postgres")).await, "a", None, 1).await, Ok(true));
}

#[tokio::test]
async fn tables_of_another_application_or_a_newer_format_are_refused() {
    let Some(mut server) = postgres("") else { return };
    server.query("CREATE TABLE flock_birds (feathers int); CREATE SCHEMA own").unwrap();
    assert_refused(&server.url(), "\"flock_birds\" already exists").await;

    let url = format!("{}?options=-c%20search_path%3Down", server.url());
    let running = open(&url).await;
    server.query("UPDATE own.flock_format SET version = 2").unwrap();
    assert_refused(&url, "its format is 2").await;
    server.restart().unwrap();
    assert_fails(put(&running, "a", None, 1).await, Misconfigured, "its format is 2");
}

#[tokio::test]
async fn many_nests_can_create_the_tables_together() {
    let Some(server) = postgres("") else { return };
    for _ in 0..5 {
        let mut nests = JoinSet::new();
        for _ in 0..8 {
            let store = store(&server.url());
            nests.spawn(async move { store.open().await });
        }
        assert_eq!(nests.join_all().await, vec![Ok(()); 8]);
        server.query("DROP SCHEMA public CASCADE; CREATE SCHEMA public").unwrap();
    }
}

#[tokio::test]
async fn a_nest_starts_if_another_creates_the_tables_while_it_looks_for_them() {
    let Some(server) = postgres("") else { return };
    // This `to_regclass` blocks until the tables exist, so its caller's snapshot is older than they are.
    let slow_lookup = "
        CREATE SCHEMA slow;
        CREATE FUNCTION slow.to_regclass(name text) RETURNS regclass LANGUAGE plpgsql AS $$ BEGIN
            WHILE NOT EXISTS (SELECT FROM pg_class WHERE relname = 'flock_format') LOOP
                PERFORM pg_sleep(0.05);
            END LOOP;
            RETURN pg_catalog.to_regclass(name);
        END $$";
    server.query(slow_lookup).unwrap();
    let slow = store(&format!("{}?options[search_path]=public,slow,pg_catalog", server.url()));
    let fast = async {
        until("the lookup waits", async || sessions(&server, "wait_event = 'PgSleep'") > 0).await;
        store(&server.url()).open().await
    };
    assert_eq!(tokio::join!(slow.open(), fast), (Ok(()), Ok(())));
}

#[tokio::test]
async fn a_commit_is_synchronous_and_keeps_a_stronger_setting() {
    let Some(server) = postgres("") else { return };
    open(&server.url()).await;
    // A deferred trigger sees the setting with which the transaction commits.
    let spy = "
        CREATE TABLE seen (name text, setting text);
        CREATE FUNCTION spy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO seen VALUES (NEW.name, current_setting('synchronous_commit')); RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER spy AFTER INSERT ON flock_birds INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION spy()";
    server.query(spy).unwrap();
    for (default, expected) in [("off", "on"), ("remote_apply", "remote_apply")] {
        server.query(&format!("ALTER USER postgres SET synchronous_commit = {default}")).unwrap();
        put(&open(&server.url()).await, default, None, 1).await.unwrap();
        let seen = server.query(&format!("SELECT setting FROM seen WHERE name = '{default}'"));
        assert_eq!(seen.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_standby_is_not_used_until_it_is_promoted() {
    let Some(mut standby) = postgres("") else { return };
    let Some(mut primary) = postgres("") else { return };
    put(&open(&standby.url()).await, "a", None, 1).await.unwrap();
    standby.write_file("standby.signal", "").unwrap();
    let ports = [standby.listen().unwrap(), primary.listen().unwrap()];

    let alone = store(&standby.url());
    assert_fails(alone.open().await, Unavailable, "read-only standby");
    assert_fails(stamp(&alone, "a").await, Unavailable, "read-only standby");
    let both = format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}", ports[0], ports[1]);
    let both = open(&both).await;
    assert_eq!(stamp(&both, "a").await, Ok(None), "it reads from the primary");

    primary.freeze().unwrap();
    standby.query("SELECT pg_promote()").unwrap();
    assert_eq!(put(&alone, "a", Some(1), 2).await, Ok(true));
    until("it fails over", async || stamp(&both, "a").await == Ok(Some(2))).await;
}

#[tokio::test]
async fn no_operation_reads_much_of_a_large_table() {
    const READ: &str =
        "SELECT sum(seq_tup_read) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)
                        FROM pg_stat_user_tables";
    let Some(server) = postgres("autovacuum = off") else { return };
    // This connection makes its plans while the statistics say that the table is tiny.
    let store = open(&server.url()).await;
    write_model(&store).await;
    server.query("VACUUM ANALYZE").unwrap();
    put(&store, "model", Some(7), 8).await.unwrap();
    put(&store, "model", None, 8).await.unwrap();
    store.commit(FLOCK, &[with_changes(clearing_a_range(write("other", None, 1)))]).await.unwrap();
    server.query("DELETE FROM flock_birds WHERE name = 'other'").unwrap();
    server.query(MANY_ROWS).unwrap();
    until("the rows are counted", async || server.query(READ).unwrap().len() > 5).await;
    server.query("SELECT pg_stat_reset()").unwrap();
    use_a_large_store(&store).await;
    server.query("ANALYZE").unwrap();
    use_a_large_store(&store).await;
    store.open().await.unwrap();

    // A session reports its counters when it ends. Before version 15, they show up to 500 ms later,
    // and so does the reset. Once this last insert is counted, the counters are current.
    store.announce(FLOCK, &NestRow { id: 1, name: "last".into(), address: None }).await.unwrap();
    drop(store);
    until("the connections are closed", async || sessions(&server, "true") == 0).await;
    let inserts = "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'flock_nests'";
    until("the last insert is counted", async || server.query(inserts).unwrap() == "1").await;
    let read: u64 = server.query(READ).unwrap().parse().unwrap();
    assert!((60..1000).contains(&read), "{read} rows");
}
