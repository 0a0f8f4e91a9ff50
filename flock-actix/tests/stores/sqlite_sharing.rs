//! The SQLite store in a file that other programs use, too.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use flock_actix::Flock;
use harness::TempDir;
use rusqlite::Connection;

use crate::helpers::{
    FLOCK, assert_refused, needs_attention, open, put, skip, stamp, until, until_logged,
};
use crate::sqlite::url;

const APPLICATION: &str = "
    CREATE TABLE guests (name); INSERT INTO guests VALUES ('Ada');
    PRAGMA application_id = 5; PRAGMA user_version = 7";

/// What Litestream does to a file that it replicates.
const LITESTREAM: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE _litestream_seq (id INTEGER PRIMARY KEY, seq INTEGER);
    CREATE TABLE _litestream_lock (id INTEGER);
    BEGIN; SELECT count(*) FROM _litestream_seq";

fn new_path() -> (TempDir, PathBuf) {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("app.db");
    (dir, path)
}

fn run(path: &Path, sql: &str) -> Connection {
    let db = Connection::open(path).unwrap();
    db.execute_batch(sql).unwrap();
    db
}

fn header(path: &Path) -> (i32, i32) {
    let sql = "SELECT * FROM pragma_application_id, pragma_user_version";
    run(path, "").query_row(sql, [], |row| row.try_into()).unwrap()
}

#[tokio::test]
async fn the_file_is_shared_whoever_came_first() {
    for other in [APPLICATION, LITESTREAM, "PRAGMA user_version = 3"] {
        for first in ["the other", "this build", "version 0.1.2"] {
            let (_dir, path) = new_path();
            match first {
                "the other" => {}
                "this build" => drop(open(&url(&path)).await),
                _ => fs::write(&path, include_bytes!("fixtures/format-2.sqlite")).unwrap(),
            }
            let _other = run(&path, other);
            let before = header(&path);
            assert_eq!(put(&open(&url(&path)).await, "new", None, 1).await, Ok(true), "{first}");
            assert_eq!(header(&path), before, "{first}");
            run(&path, "PRAGMA user_version = 8");
            assert_eq!(stamp(&open(&url(&path)).await, "new").await, Ok(Some(1)), "{first}");
        }
    }
}

#[tokio::test]
#[ignore = "needs the program sqlite3"]
async fn a_dump_opens() {
    let (dir, path) = new_path();
    put(&open(&url(&path)).await, "a", None, 1).await.unwrap();
    for (name, change) in [("new.db", ""), ("released.db", "DROP TABLE flock_format")] {
        run(&path, change);
        let Ok(dump) = Command::new("sqlite3").arg(&path).arg(".dump").output() else {
            return skip("sqlite3");
        };
        let copy = dir.path().join(name);
        run(&copy, str::from_utf8(&dump.stdout).unwrap());
        assert_eq!(stamp(&open(&url(&copy)).await, "a").await, Ok(Some(1)), "{name}");
    }
}

#[tokio::test]
async fn a_new_file_is_logged_and_closed_to_others_and_has_the_released_header() {
    let (dir, path) = new_path();
    let existing = format!("{}?mode=rw", url(&path));
    assert_refused(&existing, "it doesn't exist").await;
    fs::write(&path, "").unwrap();
    assert_refused(&existing, "it holds no store").await;
    fs::remove_file(&path).unwrap();
    let _store = open(&url(&path)).await;
    until_logged(&["created a new, empty store", path.to_str().unwrap()]).await;
    let files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().metadata().unwrap());
    assert_eq!(files.map(|file| file.permissions().mode() & 0o007).collect::<Vec<_>>(), [0; 4]);
    assert_eq!(header(&path), (i32::from_be_bytes(*b"Flck"), 1));
    open(&existing).await;
    until_logged(&["opened the store", path.to_str().unwrap()]).await;
}

#[actix::test]
async fn a_log_that_keeps_growing_is_reported_until_its_reader_ends() {
    let (_dir, path) = new_path();
    open(&url(&path)).await;
    let writer = run(&path, "PRAGMA synchronous = OFF; CREATE TABLE photos (bytes)");
    let reader = run(&path, LITESTREAM);
    for _ in 0..140 {
        writer
            .execute("REPLACE INTO photos (rowid, bytes) VALUES (1, randomblob(1048576))", [])
            .unwrap();
    }
    let nest = Flock::builder(FLOCK).store(url(&path)).local().await.unwrap();
    let words = [path.to_str().unwrap(), "has grown to"];
    until("it is reported", async || needs_attention(&nest, &words)).await;
    until_logged(&words).await;
    drop(reader);
    until("the log has shrunk", async || nest.health().problems.is_empty()).await;
}
