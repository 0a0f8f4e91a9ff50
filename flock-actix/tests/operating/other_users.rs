//! Nests without a key link only with the processes of their own user.

use std::io::{BufRead as _, BufReader, Read as _, Write as _, stderr, stdin};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use flock_actix::watching::Event;
use harness::TempDir;

use crate::common::{lone, seed, until};

const NOBODY: u32 = 65534;

/// Is set in the process of the other user.
const SEED: &str = "OTHER_USERS_SEED";

/// Runs a nest until the standard input ends. It is insecure, so only the first user's nests check anything.
async fn run_nest_of_other_user(first: String) {
    let nest = lone("users").insecure().seeds([first]).join().await.unwrap();
    println!("\nlistens on {}", seed(&nest));
    tokio::task::spawn_blocking(|| stdin().read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_nest_without_a_key_neither_admits_nor_joins_a_nest_of_another_user() {
    if let Ok(first) = std::env::var(SEED) {
        return run_nest_of_other_user(first).await;
    }
    if TempDir::new().unwrap().path().metadata().unwrap().uid() != 0 {
        return stderr().write_all(b"SKIPPED a test: it needs root\n").unwrap();
    }
    let first = lone("users").join().await.unwrap();
    let mut events = first.events();
    // The other user may have no right to the folder of the build.
    let mut command = Command::new("/proc/self/exe");
    command.args(["--nocapture", "--exact", std::thread::current().name().unwrap()]);
    command.env_clear().env(SEED, seed(&first)).uid(NOBODY).gid(NOBODY);
    let mut other = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(other.stdout.take().unwrap()).lines();
    let address = lines.find_map(|line| Some(line.ok()?.strip_prefix("listens on ")?.to_owned()));

    let is_other_user = |event: &Event| {
        matches!(event, Event::Refused { why, .. } if why.contains("another user")).then_some(())
    };
    until(&mut events, is_other_user).await;
    let dialler = lone("users").seeds(address);
    let mut events = dialler.events();
    let dialler = dialler.join().await.unwrap();
    until(&mut events, is_other_user).await;
    assert_eq!((first.nests().await.len(), dialler.nests().await.len()), (1, 1));
    assert!(other.wait().unwrap().success());
}
