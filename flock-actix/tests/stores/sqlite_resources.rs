//! What the SQLite store needs: threads, reads, and space. Each test runs in a process of its own.

use std::fs;
use std::process::Command;

use flock_actix::store::StoreErrorKind::{Misconfigured, Unavailable};
use harness::TempDir;
use rusqlite::Connection;

use crate::helpers::{
    MANY_ROWS, assert_fails, is_own_process, open, put, skip, stamp, store, until,
    use_a_large_store, write_model,
};
use crate::sqlite::url;

#[tokio::test]
#[ignore = "starts a process"]
async fn dropping_a_store_ends_its_threads() {
    if !is_own_process(&[]) {
        return;
    }
    let threads = || fs::read_dir("/proc/self/task").unwrap().count();
    let (dir, before) = (TempDir::new().unwrap(), threads());
    let sqlite = open(&url(&dir.path().join("flock.db"))).await;
    let postgres = store("postgres://localhost/never-opened");
    assert_eq!(threads(), before + 3);
    drop((sqlite, postgres));
    until("the threads have ended", async || threads() == before).await;
}

#[tokio::test]
#[ignore = "starts a process"]
async fn no_operation_reads_much_of_a_large_file() {
    if !is_own_process(&[]) {
        return;
    }
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("flock.db");
    let first = open(&url(&path)).await;
    write_model(&first).await;
    Connection::open(&path).unwrap().execute_batch(MANY_ROWS).unwrap();
    let bytes_read = || -> u64 {
        let counters = fs::read_to_string("/proc/self/io").unwrap();
        counters.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let before = bytes_read();
    use_a_large_store(&open(&url(&path)).await).await;
    let read = bytes_read() - before;
    assert!((4096..300_000).contains(&read), "{read} bytes");
}

#[tokio::test]
#[ignore = "starts a process"]
async fn a_full_disk_fails_commits_until_there_is_space() {
    // In a mount namespace, so that the small disk vanishes with the process.
    let unshare = ["unshare", "--map-root-user", "--mount"];
    let mount = |arguments: &[&str], dir: &TempDir| {
        assert!(Command::new("mount").args(arguments).arg(dir.path()).status().unwrap().success());
    };
    if !Command::new("env").args(unshare).arg("true").output().unwrap().status.success() {
        return skip("unshare");
    }
    if !is_own_process(&unshare) {
        return;
    }
    let dir = TempDir::new().unwrap();
    mount(&["-t", "tmpfs", "-o", "size=1m", "tmpfs"], &dir);
    let (url, ballast) = (url(&dir.path().join("flock.db")), dir.path().join("ballast"));
    let fill = || fs::write(&ballast, vec![1; 2 << 20]).unwrap_err();

    fill();
    let first = store(&url);
    assert_fails(first.open().await, Unavailable, "space");
    fs::remove_file(&ballast).unwrap();
    first.open().await.unwrap();
    put(&first, "a", None, 1).await.unwrap();

    fill();
    assert_fails(put(&first, "a", Some(1), 2).await, Unavailable, "the disk is full");
    assert_eq!(stamp(&first, "a").await, Ok(Some(1)));
    fs::remove_file(&ballast).unwrap();
    assert_eq!(put(&first, "a", Some(1), 3).await, Ok(true));

    drop(first);
    mount(&["-o", "remount,bind,ro"], &dir);
    assert_fails(store(&url).open().await, Misconfigured, "must not be read-only");
    Command::new("umount").arg(dir.path()).status().unwrap();
}
