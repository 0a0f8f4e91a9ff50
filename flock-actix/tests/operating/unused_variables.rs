//! Variables that a program doesn't apply.

use std::time::Duration;

use flock_actix::Builder;
use flock_actix::nests::{ClusterKey, Policy, Settings};
use flock_actix::store::StoreSource;
use flock_actix::testing::TestFlock;
use harness::TempDir;

use crate::common::{Warnings, free_address, lone};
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

/// Returns the variable for which the nest refuses to start.
async fn refusal_of(nest: Builder) -> String {
    let error = nest.join().await.expect_err("the nest has started").to_string();
    error.split_once(" is set, but").expect(&error).0.to_owned()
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
    assert_eq!(unused_by(nest().settings(Settings::default())).await, all);
    assert_eq!(unused_in(lone("unused").local()).await, all);

    let applied = || nest().settings(Settings::from_env().unwrap());
    assert_eq!(unused_by(applied()).await, [""; 0]);
    assert_eq!(unused_by(applied().weight(3)).await, ["FLOCK_WEIGHT"]);

    let by_hand = nest().store(std::env::var("FLOCK_STORE").unwrap()).http_token(TOKEN).weight(2);
    assert_eq!(unused_by(by_hand).await, [""; 0]);
    assert_eq!(unused_in(TestFlock::new(1)).await, [""; 0]);
}

#[tokio::test]
async fn a_nest_that_ignores_the_file_with_its_store_does_not_start() {
    let folder = TempDir::new().unwrap();
    let path = file(&folder, "url", 0o600, url(&folder, "asked.db"));
    if !is_own_process(&[&format!("FLOCK_STORE_FILE={path}")]) {
        return;
    }
    let nest = || lone("unused").store(url(&folder, "default.db"));
    assert_eq!(refusal_of(nest()).await, "FLOCK_STORE_FILE");
    assert_eq!(unused_by(nest().settings(Settings::from_env().unwrap())).await, [""; 0]);
}

#[tokio::test]
async fn a_nest_that_ignores_its_store_its_key_or_its_seeds_does_not_start() {
    let new_key = || ClusterKey::generate().unwrap();
    let folder = TempDir::new().unwrap();
    let store = format!("FLOCK_STORE={}", url(&folder, "asked.db"));
    let key = format!("FLOCK_KEY={}", new_key().reveal());
    let seeds = format!("FLOCK_SEEDS={}, {}", free_address(), free_address());
    if !is_own_process(&[&store, &key, &seeds]) {
        return;
    }
    let variable = |name| std::env::var(name).unwrap();
    let key = || ClusterKey::from_env("FLOCK_KEY").unwrap();
    let by_hand = || {
        let nest = lone("unused").seeds(variable("FLOCK_SEEDS").rsplit(','));
        nest.store(variable("FLOCK_STORE")).key(key())
    };
    assert_eq!(refusal_of(by_hand().store(url(&folder, "default.db"))).await, "FLOCK_STORE");
    assert!(!folder.path().join("default.db").exists());
    assert_eq!(refusal_of(by_hand().key(new_key())).await, "FLOCK_KEY");
    assert_eq!(refusal_of(by_hand().seeds([free_address().to_string()])).await, "FLOCK_SEEDS");

    let same_file = StoreSource::sqlite(variable("FLOCK_STORE").strip_prefix("sqlite:").unwrap());
    assert_eq!(unused_by(by_hand().store(same_file).keys([key(), new_key()])).await, [""; 0]);
}

#[tokio::test]
async fn a_nest_that_ignores_its_policy_or_how_long_keys_last_does_not_start() {
    if !is_own_process(&["FLOCK_POLICY=quorum:1", "FLOCK_KEEP_KEYS_FOR=48h"]) {
        return;
    }
    let with_policy = || lone("unused").policy(Policy::Quorum(1));
    let two_days = Duration::from_hours(48);
    assert_eq!(refusal_of(lone("unused").keep_keys_for(two_days)).await, "FLOCK_POLICY");
    assert_eq!(refusal_of(with_policy()).await, "FLOCK_KEEP_KEYS_FOR");
    assert_eq!(unused_by(with_policy().keep_keys_for(two_days)).await, [""; 0]);
}
