//! The warning about variables that a program doesn't apply.

use flock_actix::Builder;
use flock_actix::nests::Settings;
use flock_actix::testing::TestFlock;
use harness::TempDir;

use crate::common::{Warnings, lone};
use crate::fixtures::{TOKEN, file};
use crate::own_process::is_own_process;

/// Awaits `start`, and returns the names of the variables that were logged as unused meanwhile.
async fn unused_in(start: impl Future) -> Vec<String> {
    let log = Warnings::install();
    let before = log.lines().len();
    start.await;
    let lines = log.lines().split_off(before);
    assert!(
        !lines.iter().any(|line| line.contains(TOKEN) || line.contains("asked.db")),
        "{lines:?}"
    );
    let name = |line: &String| {
        let (head, _) = line.split_once(" is set, but")?;
        Some(head[head.rfind("FLOCK_")?..].to_owned())
    };
    lines.iter().filter_map(name).collect()
}

async fn unused_by(nest: Builder) -> Vec<String> {
    unused_in(async { nest.join().await.unwrap().leave().await.unwrap() }).await
}

fn url(folder: &TempDir, name: &str) -> String {
    format!("sqlite:{}", folder.path().join(name).display())
}

#[tokio::test]
async fn a_nest_warns_of_the_variables_whose_values_it_does_not_use() {
    let folder = TempDir::new().unwrap();
    let store = format!("FLOCK_STORE={}", url(&folder, "asked.db"));
    let token = format!("FLOCK_TOKEN={TOKEN}");
    if !is_own_process(&[&store, &token, "FLOCK_WEIGHT= 2", "FLOCK_ZONE=", "FLOCK_CURRENCY=EUR"]) {
        return;
    }
    let nest = || lone("unused").store(url(&folder, "default.db"));
    let all = ["FLOCK_STORE", "FLOCK_TOKEN", "FLOCK_WEIGHT"];
    assert_eq!(unused_by(nest()).await, all);
    assert_eq!(unused_in(lone("unused").local()).await, all);

    let applied = || nest().settings(Settings::from_env().unwrap());
    assert_eq!(unused_by(applied()).await, [""; 0]);
    assert_eq!(unused_by(applied().weight(3)).await, ["FLOCK_WEIGHT"]);

    let by_hand = nest().store(std::env::var("FLOCK_STORE").unwrap()).http_token(TOKEN).weight(2);
    assert_eq!(unused_by(by_hand).await, [""; 0]);
    assert_eq!(unused_in(TestFlock::new(1)).await, [""; 0]);
}

#[tokio::test]
async fn a_nest_warns_of_a_file_that_names_another_store() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, "url", 0o600, url(&folder, "asked.db"));
    if !is_own_process(&[&format!("FLOCK_STORE_FILE={path}")]) {
        return;
    }
    let nest = || lone("unused").store(url(&folder, "default.db"));
    assert_eq!(unused_by(nest()).await, ["FLOCK_STORE_FILE"]);
    assert_eq!(unused_by(nest().settings(Settings::from_env().unwrap())).await, [""; 0]);
}
