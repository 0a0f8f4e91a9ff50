//! Passwords that change, and servers that take their time.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flock_actix::Flock;
use flock_actix::nests::Settings;
use flock_actix::store::StoreErrorKind::{Misconfigured, Unavailable};
use flock_actix::store::{Store, StoreSource};
use harness::{Postgres, TempDir};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::helpers::{
    FLOCK, SECRET, assert_fails, in_time, open, postgres, put, stamp, store, until, until_logged,
};

/// A server that asks `ada` for her password on TCP, and its port.
pub(crate) fn guarded() -> Option<(Postgres, u16)> {
    let mut server = postgres("")?;
    server.query("CREATE USER ada SUPERUSER PASSWORD 'hunter2'").unwrap();
    let rules = "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256";
    server.write_file("pg_hba.conf", rules).unwrap();
    let port = server.listen().unwrap();
    Some((server, port))
}

/// Replaces a secret, as Docker and Kubernetes provide it.
fn mount(path: &Path, secret: &str) {
    let new = path.with_extension("new");
    fs::write(&new, secret).unwrap();
    fs::set_permissions(&new, Permissions::from_mode(0o444)).unwrap();
    fs::rename(new, path).unwrap();
}

async fn end_sessions(server: &Postgres, store: &Arc<dyn Store>) {
    let before = store.reconnects();
    let sql =
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'flock'";
    server.query(sql).unwrap();
    until("the store has noticed", async || store.reconnects() > before).await;
}

#[tokio::test]
async fn each_connection_takes_its_login_from_the_secrets_file() {
    let Some((server, port)) = guarded() else { return };
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("store");
    let url = |login: &str, db: &str| format!("postgres://{login}@127.0.0.1:{port}/{db}\n");
    mount(&path, &url("ada:hunter2", "postgres"));
    let settings = Settings::from_vars([("FLOCK_STORE_FILE", &path)]).unwrap();
    let store = settings.store.unwrap().into_store().unwrap();
    store.open().await.unwrap();
    put(&store, "a", None, 1).await.unwrap();

    server.query("ALTER USER ada NOLOGIN; CREATE USER bob SUPERUSER PASSWORD 'second'").unwrap();
    mount(&path, &url("bob:second", "postgres"));
    end_sessions(&server, &store).await;
    assert_eq!(stamp(&store, "a").await, Ok(Some(1)));

    for unusable in [&url("eve:hunter2", "template1"), ""] {
        mount(&path, unusable);
        end_sessions(&server, &store).await;
        assert_eq!(stamp(&store, "a").await, Ok(Some(1)));
    }
    until_logged(&[&port.to_string(), "names another server or database"]).await;

    server.query("CREATE SCHEMA own; ALTER USER bob SET search_path = own").unwrap();
    end_sessions(&server, &store).await;
    assert_fails(stamp(&store, "a").await, Misconfigured, "but a new connection leads to");
}

#[tokio::test]
async fn each_connection_reads_the_passfile() {
    let Some((server, port)) = guarded() else { return };
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("pgpass");
    mount(&path, &format!("*:*:*:bob:no\n*:1:*:*:no\n127.0.0.1:{port}:postgres:ada:hunter2\r\n"));
    let url = format!("postgres://ada@127.0.0.1:{port}/postgres?passfile={}", path.display());
    let store = open(&url).await;
    server.query(r"ALTER USER ada PASSWORD 'a:b\c'").unwrap();
    mount(&path, r"*:*:*:*:a\:b\\c");
    end_sessions(&server, &store).await;
    assert_eq!(stamp(&store, "a").await, Ok(None));
}

/// A store whose callback gets the number of its earlier calls, and that counter.
fn with_tokens(
    port: u16,
    token: fn(usize) -> anyhow::Result<String>,
) -> (Arc<dyn Store>, Arc<AtomicUsize>) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let source = StoreSource::from(format!("postgres://ada:stale@127.0.0.1:{port}/postgres"))
        .password_with(move || std::future::ready(token(counter.fetch_add(1, Ordering::SeqCst))));
    (source.into_store().unwrap(), calls)
}

#[tokio::test]
async fn each_connection_asks_the_callback_also_after_it_has_failed() {
    let Some((server, port)) = guarded() else { return };
    let (store, _) = with_tokens(port, |call| match call {
        0 => anyhow::bail!("no token today"),
        1 => panic!("a bug in the callback"),
        2 => Ok(SECRET.into()),
        _ => Ok("second".into()),
    });
    assert_fails(store.open().await, Unavailable, "no token today");
    assert_fails(store.open().await, Unavailable, "panicked");
    store.open().await.unwrap();
    server.query("ALTER USER ada PASSWORD 'second'").unwrap();
    end_sessions(&server, &store).await;
    assert_eq!(stamp(&store, "a").await, Ok(None));
}

#[tokio::test]
async fn a_refused_login_is_not_tried_for_each_operation() {
    let Some((server, port)) = guarded() else { return };
    let (store, calls) = with_tokens(port, |_| Ok("second".into()));
    for _ in 0..100 {
        assert_fails(stamp(&store, "a").await, Misconfigured, "password authentication failed");
    }
    assert!(calls.load(Ordering::SeqCst) < 15, "{calls:?}");
    server.query("ALTER USER ada PASSWORD 'second'").unwrap();
    until("it logs in", async || store.open().await.is_ok()).await;
}

#[tokio::test]
async fn a_connection_that_outlives_its_password_serves_all_operations() {
    let Some((server, port)) = guarded() else { return };
    let (store, calls) = with_tokens(port, |_| Ok(SECRET.into()));
    store.open().await.unwrap();
    server.query("ALTER USER ada PASSWORD 'second'").unwrap();
    until("several logins were refused", async || {
        let results = tokio::join!(put(&store, "a", None, 1), stamp(&store, "b"));
        assert_eq!(results, (Ok(true), Ok(None)));
        calls.load(Ordering::SeqCst) > 6
    })
    .await;
    until_logged(&[&port.to_string(), "can't open another connection"]).await;
}

#[actix::test]
async fn a_server_that_needs_15_seconds_is_reached_within_connect_timeout() {
    let Some((server, port)) = guarded() else { return };
    open(&server.url()).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut sessions = JoinSet::new();
        while let Ok((mut client, _)) = proxy.accept().await {
            sessions.spawn(async move {
                tokio::time::sleep(Duration::from_secs(15)).await;
                let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    let hasty = format!("postgres://ada:hunter2@{address}/postgres");
    let patient = format!("{hasty}?connect_timeout=50");
    let operations = async {
        let store = store(&patient);
        assert_fails(in_time(stamp(&store, "a")).await, Unavailable, "didn't answer in time");
        until("the attempt has outlasted them", async || stamp(&store, "a").await.is_ok()).await;
    };
    let start = |url: &str| Flock::builder(FLOCK).store(url).local();
    let (failed, started, ()) = tokio::join!(start(&hasty), start(&patient), operations);
    assert!(failed.is_err());
    started.unwrap();
    until_logged(&["the start waits for the store", &address, "raise `connect_timeout`"]).await;
    until_logged(&["waiting for a connection", &address, "for up to 50s"]).await;
}
