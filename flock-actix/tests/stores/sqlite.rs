//! The SQLite store: files that it refuses, and other users of its file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flock_actix::store::Status;
use flock_actix::store::StoreErrorKind::{Corrupt, Misconfigured, Unavailable};
use harness::TempDir;
use rusqlite::Connection;
use tokio::task::JoinSet;

use crate::helpers::{
    FLOCK, assert_fails, assert_refused, in_time, open, put, stamp, store, write,
};

pub(crate) fn url(path: &Path) -> String {
    format!("sqlite:{}", path.display())
}

/// A closed file in which the bird `a` has the stamp 1.
async fn used_file() -> (TempDir, PathBuf) {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("flock.db");
    put(&open(&url(&path)).await, "a", None, 1).await.unwrap();
    let log = dir.path().join("flock.db-wal");
    crate::helpers::until("the file is closed", async || !log.exists()).await;
    (dir, path)
}

fn change_bytes(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn a_path_that_cannot_be_a_file_is_refused() {
    let dir = TempDir::new().unwrap();
    assert_refused(&url(dir.path()), "is a directory").await;
    assert_refused(&url(&dir.path().join("new/")), "names a folder").await;
    let store = store(&url(&dir.path().join("new/flock.db")));
    assert_fails(store.open().await, Misconfigured, "new/flock.db: its folder doesn't exist");
    fs::create_dir(dir.path().join("new")).unwrap();
    store.open().await.unwrap();
}

#[tokio::test]
async fn a_file_that_cannot_hold_the_store_is_refused_and_unchanged() {
    let dir = TempDir::new().unwrap();
    let [text, other, wide] =
        ["notes.txt", "other.db", "wide.db"].map(|name| dir.path().join(name));
    fs::write(&text, "milk and eggs\n").unwrap();
    Connection::open(&other).unwrap().execute_batch("CREATE TABLE flock_birds (name)").unwrap();
    let utf_16 = "PRAGMA encoding = 'UTF-16'; CREATE TABLE guests (name)";
    Connection::open(&wide).unwrap().execute_batch(utf_16).unwrap();
    for (path, words) in
        [(text, "isn't an SQLite database"), (other, "another application's"), (wide, "UTF-16")]
    {
        let before = fs::read(&path).unwrap();
        assert_refused(&url(&path), words).await;
        assert!(fs::read(&path).unwrap() == before, "{path:?} was changed");
    }
}

#[tokio::test]
async fn a_newer_format_is_refused() {
    let (_dir, path) = used_file().await;
    Connection::open(&path).unwrap().execute_batch("UPDATE flock_format SET version = 2").unwrap();
    assert_refused(&url(&path), "its format is 2, but this build knows only format 1").await;
}

#[tokio::test]
async fn a_read_only_file_is_refused() {
    let (_dir, path) = used_file().await;
    // Permissions don't bind root. SQLite treats a file with this "write version" the same way.
    change_bytes(&path, |bytes| bytes[18] = 3);
    assert_refused(&url(&path), "must not be read-only").await;
}

#[tokio::test]
async fn a_damaged_file_is_reported_as_corrupt() {
    let damages: [fn(&mut Vec<u8>); 2] =
        [|bytes| bytes.truncate(5000), |bytes| bytes[4096..].fill(0xff)];
    for damage in damages {
        let (_dir, path) = used_file().await;
        change_bytes(&path, damage);
        let store = store(&url(&path));
        let result = async { store.open().await.and(stamp(&store, "a").await) };
        assert_fails(result.await, Corrupt, "Restore it from a backup");
    }
    let (_dir, path) = used_file().await;
    Connection::open(&path).unwrap().execute_batch("UPDATE flock_birds SET status = 'x'").unwrap();
    assert_fails(stamp(&open(&url(&path)).await, "a").await, Corrupt, "unknown status");
}

#[cfg(unix)]
#[tokio::test]
async fn a_file_that_was_deleted_or_replaced_is_not_used() {
    let changes: [fn(&Path); 3] = [
        |dir| fs::remove_file(dir.join("flock.db")).unwrap(),
        |dir| fs::remove_file(dir.join("flock.db-wal")).unwrap(),
        |dir| fs::rename(dir.join("backup"), dir.join("flock.db")).unwrap(),
    ];
    for change in changes {
        let (dir, path) = used_file().await;
        fs::copy(&path, dir.path().join("backup")).unwrap();
        let store = open(&url(&path)).await;
        change(dir.path());
        assert_fails(put(&store, "a", Some(1), 2).await, Misconfigured, "while in use");
        assert_fails(stamp(&store, "a").await, Misconfigured, "while in use");
    }
}

#[tokio::test]
async fn many_nests_can_create_the_file_together() {
    for _ in 0..5 {
        let dir = TempDir::new().unwrap();
        let mut nests = JoinSet::new();
        for _ in 0..8 {
            let store = store(&url(&dir.path().join("flock.db")));
            nests.spawn(async move { store.open().await.map(|()| store) });
        }
        for opened in nests.join_all().await {
            opened.unwrap();
        }
    }
}

#[tokio::test]
async fn a_frozen_nest_fails_commits_in_time_and_does_not_delay_loads() {
    let (dir, path) = used_file().await;
    let store = open(&url(&path)).await;
    // What a nest holds during a commit.
    let lock = File::open(dir.path().join("flock.db-lock")).unwrap();
    lock.lock().unwrap();
    let frozen = Connection::open(&path).unwrap();
    frozen.execute_batch("BEGIN IMMEDIATE").unwrap();

    let mut commit = Box::pin(in_time(put(&store, "a", Some(1), 2)));
    tokio::select! {
        biased;
        result = &mut commit => panic!("the commit ended before the load: {result:?}"),
        loaded = stamp(&store, "a") => assert_eq!(loaded, Ok(Some(1))),
    }
    assert_fails(commit.await, Unavailable, "another nest has held its lock");

    drop((frozen, lock));
    assert_eq!(put(&store, "a", Some(1), 3).await, Ok(true), "the failed commit has no effect");
}

#[tokio::test]
async fn another_programs_transaction_fails_commits_until_it_ends() {
    let (_dir, path) = used_file().await;
    let (store, shell) = (open(&url(&path)).await, Connection::open(&path).unwrap());
    shell.execute_batch("BEGIN IMMEDIATE").unwrap();
    assert_fails(in_time(put(&store, "a", Some(1), 2)).await, Unavailable, "another program");
    drop(shell);
    assert_eq!(put(&store, "a", Some(1), 3).await, Ok(true));
}

#[tokio::test]
async fn a_change_of_the_record_writes_one_page() {
    let (dir, path) = used_file().await;
    let store = open(&url(&path)).await;
    put(&store, "a", Some(1), 2).await.unwrap();
    // The log's header, and one frame with its header.
    assert_eq!(dir.path().join("flock.db-wal").metadata().unwrap().len(), 32 + 24 + 4096);
}

#[tokio::test]
async fn more_markers_expire_than_fit_into_one_transaction() {
    let (_dir, path) = used_file().await;
    let store = open(&url(&path)).await;
    let mut markers: Vec<_> = (0..1500).map(|n| write(&n.to_string(), None, 1)).collect();
    for marker in &mut markers {
        (marker.row.status, marker.row.record) = (Status::Deleted, Vec::new().into());
    }
    store.commit(FLOCK, &markers).await.unwrap();
    store.expire(FLOCK, Duration::ZERO).await.unwrap();
    let count = "SELECT count(*) FROM flock_birds";
    assert_eq!(Connection::open(&path).unwrap().query_row(count, [], |row| row.get(0)), Ok(1));
}
