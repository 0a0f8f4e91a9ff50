//! A flock that goes from build to build.

use std::cell::Cell;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::store::{Row, Store as _};
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock};
use harness::PATIENCE;

/// The nests' data. It says whether their build is the flock's first.
#[derive(Clone, Copy)]
pub(crate) struct IsFirstBuild(pub(crate) bool);

type Build = fn(Builder) -> Builder;

/// One nest, which is restarted with each build.
pub(crate) struct Deploys {
    pub(crate) flock: TestFlock,
    build: Arc<Mutex<Build>>,
}

impl Deploys {
    pub(crate) async fn of<B: Bird>() -> Self {
        let first: Build = |nest| nest.species::<B>().data(IsFirstBuild(true));
        let build = Arc::new(Mutex::new(first));
        let next = build.clone();
        let describe = move |nest: Builder| next.lock().unwrap()(nest);
        Self { flock: TestFlock::with(1, describe).await, build }
    }

    pub(crate) async fn deploy<B: Bird>(&mut self) {
        self.deploy_as(|nest| nest.species::<B>().data(IsFirstBuild(false))).await;
    }

    pub(crate) async fn deploy_as(&mut self, build: Build) {
        *self.build.lock().unwrap() = build;
        self.flock.restart_all().await;
    }

    pub(crate) fn nest(&self) -> &Flock {
        self.flock.nest(0)
    }

    pub(crate) async fn row(&self, name: &str) -> Vec<Row> {
        let rows = self.flock.store().load("test", &[BirdName::new(name).unwrap()]).await.unwrap();
        assert_eq!(rows.len(), 1, "{name} has no row");
        rows
    }
}

/// A call with a key is encoded, so a reference of any build's type reaches the bird.
pub(crate) fn new_key() -> String {
    thread_local!(static NEXT: Cell<u64> = const { Cell::new(0) });
    NEXT.replace(NEXT.get() + 1).to_string()
}

pub(crate) async fn has_problem(nest: &Flock, words: &[&str]) {
    let problems = || nest.health().problems.iter().map(ToString::to_string).collect::<Vec<_>>();
    let wait = async {
        while !problems().iter().any(|problem| words.iter().all(|word| problem.contains(word))) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let is_found = tokio::time::timeout(PATIENCE, wait).await.is_ok();
    assert!(is_found, "none of {:#?} has {words:?}", problems());
}

#[track_caller]
pub(crate) fn assert_not_hatched(answer: Result<impl Debug, CallError>, cause: &str) {
    let is_refused =
        matches!(&answer, Err(CallError::NotHatched { reason }) if reason.contains(cause));
    assert!(is_refused, "{answer:?} lacks {cause:?}");
}
