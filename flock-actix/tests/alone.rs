//! A single nest needs no network.
// Sockets are listed in `/proc`.
#![cfg(target_os = "linux")]

use std::collections::BTreeSet;
use std::fs;

use crate::common::*;
use crate::own_process::is_own_process;
use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;

/// The inodes of this process's internet sockets.
fn sockets() -> BTreeSet<String> {
    let mut own = BTreeSet::new();
    for file in fs::read_dir("/proc/self/fd").expect("this is Linux") {
        let Ok(target) = file.and_then(|file| fs::read_link(file.path())) else { continue };
        let target = target.to_string_lossy();
        let inode = target.strip_prefix("socket:[").and_then(|rest| rest.strip_suffix(']'));
        own.extend(inode.map(str::to_owned));
    }
    let mut internet = BTreeSet::new();
    for table in ["tcp", "tcp6", "udp", "udp6", "raw", "raw6"] {
        let table = fs::read_to_string(format!("/proc/self/net/{table}")).unwrap_or_default();
        let inodes = table.lines().skip(1).filter_map(|line| line.split_whitespace().nth(9));
        internet.extend(inodes.map(str::to_owned));
    }
    own.intersection(&internet).cloned().collect()
}

#[tokio::test]
async fn a_local_flock_opens_no_socket_and_runs_the_same_birds() {
    if !is_own_process(&[]) {
        return;
    }
    assert_eq!(sockets(), BTreeSet::new());
    let builder = || Flock::builder("canaries").species::<Counter>();
    let flock = builder().seeds(["127.0.0.1:9"]).local().await.expect("a nest");
    assert_eq!(flock.address(), None);
    let robin = flock.start::<Counter>("robin", 40).await.expect("it starts");
    assert_eq!(robin.send(Add(2)).await, Ok(42));
    let again = flock.start::<Counter>("robin", 40).await;
    assert!(matches!(again, Err(RequestError::AlreadyExists { .. })));
    assert_eq!(robin.send(Boom).await, Err(CallError::Crashed));
    assert_eq!(robin.send(Add(2)).await, Ok(42), "the bird restarts after the crash");
    assert_eq!(flock.nests().await.len(), 1);
    assert_eq!(owner(&flock, "robin").await.as_deref(), Some(flock.name()));
    assert_eq!(flock.count().await, 1);
    assert_eq!(sockets(), BTreeSet::new(), "no internet socket was opened");
    flock.stop("robin").await.expect("it stops");
    assert_eq!(robin.send(Add(2)).await, Err(CallError::NoSuchBird));
    flock.leave().await.expect("it leaves");
    assert_eq!(sockets(), BTreeSet::new());
    // As a control, start a nest that does listen, and check that `sockets` finds its socket.
    let flock = builder().form_after(std::time::Duration::ZERO).join().await.expect("a nest");
    assert_eq!(sockets().len(), 1, "a nest that can be joined listens");
    drop(flock);
    dropped_nests_close_their_files().await;
}

/// Part of the test above, because it needs the process to itself, too.
async fn dropped_nests_close_their_files() {
    let open_files = || fs::read_dir("/proc/self/fd").expect("this is Linux").count();
    let before = open_files();
    for _ in 0..10 {
        let nest = lone("dropped").kill_on_drop().join().await.expect("a nest");
        // So many that some are still ending when the nest has closed.
        let robins = names("robin", 2000).into_iter().map(|name| (name, 0));
        nest.start_many::<Counter>(robins).await.into_result().expect("all start");
    }
    let closed = async {
        while open_files() > before {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let are_closed = tokio::time::timeout(PATIENCE, closed).await.is_ok();
    assert!(are_closed, "{} files are open, and {before} were before", open_files());
}
