//! URLs are read as people paste them, or refused with the cause and without the password.

use std::fs;
use std::path::PathBuf;

use flock_actix::store::{StoreErrorKind, StoreSource};
use harness::TempDir;

use crate::helpers::{SECRET, assert_fails, open, put, stamp, store};

#[test]
fn a_malformed_url_is_refused_with_the_cause() {
    for (url, words) in [
        (" \r\n", "is empty"),
        ("hotel.db", "must begin with"),
        ("mysql://u:hunter2@localhost/db", "must begin with"),
        ("Server=localhost;Password=hunter2", "must begin with"),
        ("host=localhost password=a hunter2", "word without `=`"),
        ("host=localhost password=a hunter2=b", "unknown option."),
        ("host=localhost password='hunter2", "quote"),
        ("host=localhost;password=hunter2", "separated by spaces"),
        ("host=localhost password= sslmode=require", "without a value"),
        ("dbname=postgres://u:hunter2@localhost/db", "URL as a value"),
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
        ("postgres://u:hunter2@/", "has no host"),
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
        ("postgres://u:hunter2@localhost/db?sslcrl=a.pem", "asks for `sslcrl`"),
        ("postgres://localhost/db?sslmod=require", "unknown option `sslmod`"),
        ("postgres://localhost/db?sslpassword=hunter2", "asks for `sslpassword`"),
        ("postgres://localhost/db?requirepeer=postgres", "asks for `requirepeer`"),
        ("postgres://localhost/db?require_auth=scram-sha-256", "channel_binding=require"),
        ("postgres://localhost/db?sslcertmode=require", "`sslcertmode`"),
        ("postgres://localhost/db?sslmode=require&ssl-mode=disable", "has both"),
        ("postgres://localhost/db?sslnegotiation=direct", "`sslmode=require`"),
        ("postgres://localhost/db?hostaddr=hunter2", "IP address"),
        ("postgres://localhost/db?gssencmode=require", "`gssencmode`"),
        ("postgres://localhost/db?sslmode=hunter2", "`sslmode`"),
        ("postgres://localhost/db?sslmode=verify-ca&sslrootcert=system", "`sslrootcert=FILE`"),
        ("postgres://localhost/db?sslmode=require&sslrootcert=system", "verify-full"),
        ("postgres://localhost/db?sslcert=a.pem", "`sslkey`"),
        ("postgres://localhost/db?pgbouncer=true?sslmode=verify-full", "Separate options"),
        ("host=localhost;uid=ada;pwd=hunter2", "in a host"),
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
        (
            "postgres:///db",
            if cfg!(target_os = "linux") { "/var/run/postgresql:5432" } else { "/tmp:5432" },
        ),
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

#[tokio::test]
async fn what_a_file_of_settings_leaves_in_a_path_makes_no_new_store() {
    let dir = TempDir::new().unwrap();
    for (name, words) in [
        ("a.db # prod", "has a comment"),
        ("${STAGE}.db", "wasn't replaced"),
        ("a.db\"", "stray quote"),
        ("a.db;", "semicolon"),
        ("a.db\u{200b}", "invisible"),
    ] {
        let path = dir.path().join(name);
        let url = format!("sqlite:{}", path.display());
        let refusal = flock_actix::nests::Settings::from_vars([("FLOCK_STORE", &url)]).unwrap_err();
        assert!(refusal.to_string().contains(words), "{refusal}");
        // Version 0.1.2 made such files, and they hold birds.
        std::fs::write(path, include_bytes!("fixtures/format-2.sqlite")).unwrap();
        open(&url).await;
    }
}

/// Without that mode, libpq and sqlx accept any certificate.
#[test]
fn each_url_with_a_host_in_the_manual_has_the_certificate_checked() {
    let mut paths = vec![PathBuf::from("../docs"), "../examples".into(), "../README.md".into()];
    let mut urls = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() && !path.ends_with("target") {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            let page = fs::read_to_string(&path).unwrap();
            let words = page.split([' ', '\n', '`']);
            let found = words.filter(|word| word.contains("postgres://") && word.contains('@'));
            urls.extend(found.map(String::from));
        }
    }
    assert!(urls.len() > 5, "{urls:?}");
    urls.retain(|url| !url.contains("sslmode=verify-full"));
    assert_eq!(urls, [""; 0]);
}
