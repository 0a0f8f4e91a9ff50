//! URLs are read as people paste them, or refused with the cause and without the password.

use flock_actix::store::{StoreErrorKind, StoreSource};
use harness::TempDir;

use crate::helpers::{SECRET, assert_fails, open, put, stamp, store};

#[test]
fn a_malformed_url_is_refused_with_the_cause() {
    for (url, words) in [
        (" \r\n", "is empty"),
        ("hotel.db", "must begin with"),
        ("mysql://u:hunter2@localhost/db", "must begin with"),
        ("host=localhost password=hunter2", "must begin with"),
        ("DATABASE_URL=postgres://u:hunter2@localhost/db", "must begin with"),
        ("postgres:u:hunter2@localhost/db", "must begin with"),
        ("\"postgres://u:hunter2@localhost/db", "quote"),
        ("postgres://u:hunter2@localhost\n/db", "line break"),
        ("sqlite:", "has no path"),
        ("sqlite://", "has no path"),
        ("sqlite::memory:", "plain file"),
        ("sqlite: hotel.db", "space"),
        ("sqlite:hotel.db?password=hunter2", "no options"),
        ("sqlite://u:hunter2@localhost/db", "names a server"),
        ("sqlite:postgres://u:hunter2@localhost/db", "names a server"),
        ("postgres://", "has no host"),
        ("postgres://u:hunter2@/db", "has no host"),
        ("postgres://u:hunter2", "port"),
        ("postgres://u:hunter2@localhost:65536/db", "port"),
        ("postgres://u:hunter2@[::1/db", "IPv6"),
        ("postgres://u:1/hunter2@localhost/db", "%2F"),
        ("postgres://u:1?hunter2=@localhost/db", "%3F"),
        ("postgres://u:hunter2%@localhost/db", "%25"),
        ("postgres://u:hunter2%00@localhost/db", "%25"),
        ("postgres://localhost/db&password=hunter2", "must follow a `?`"),
        ("postgres://localhost/db?user=u?password=hunter2", "separated by `&`"),
        ("postgres://localhost/db?password=a&hunter2", "without `=`"),
        ("postgres://localhost/db?password=a&hunter2=b", "unknown option."),
        ("postgres://u:hunter2@localhost/db?sslcrl=a.pem", "unknown option `sslcrl`"),
        ("postgres://localhost/db?gssencmode=require", "`gssencmode`"),
        ("postgres://localhost/db?sslmode=hunter2", "`sslmode`"),
        ("postgres://localhost/db?sslmode=verify-full", "`sslrootcert=FILE`"),
        ("postgres://localhost/db?sslmode=require&sslrootcert=system", "verify-full"),
        ("postgres://localhost/db?sslcert=a.pem", "`sslkey`"),
        ("postgres://localhost/db?port=1,2", "numbers of hosts and ports"),
    ] {
        assert_fails(StoreSource::from(url).into_store(), StoreErrorKind::Misconfigured, words);
    }
}

#[test]
fn debug_output_shows_the_servers_but_no_password() {
    for (url, servers) in [
        ("postgres://u:hunter2@localhost/db", "localhost:5432"),
        ("postgresql://u:a@hunter2#@[::1]:7,localhost/db", "[::1]:7,localhost:5432"),
        ("postgres:///db?host=/run/db&port=7&password=hunter2", "/run/db:7"),
    ] {
        let shown = format!("{:?} {:?}", StoreSource::from(url), store(url));
        assert!(shown.contains(servers) && !shown.contains(SECRET), "{shown}");
    }
}

#[tokio::test]
async fn all_spellings_of_a_url_lead_to_the_same_file() {
    let dir = TempDir::new().unwrap();
    let path = format!("{}/it's 100%.db", dir.path().display());
    put(&open(&format!("sqlite:{path}")).await, "a", None, 1).await.unwrap();
    for url in [
        format!("sqlite://{path}"),
        format!("SQLite:{path}?mode=rwc"),
        format!("\u{feff} sqlite:{path}\r\n"),
        format!("\"sqlite:{path}\"\r"),
        format!("'sqlite:{path}'"),
    ] {
        assert_eq!(stamp(&open(&url).await, "a").await, Ok(Some(1)), "{url:?}");
    }
}

#[tokio::test]
async fn a_path_may_contain_what_a_url_cannot() {
    let folder = harness::TempDir::new().unwrap();
    let path = folder.path().join("what? .db ");
    flock_actix::store::StoreSource::sqlite(&path).into_store().unwrap().open().await.unwrap();
    assert!(path.is_file());
}
