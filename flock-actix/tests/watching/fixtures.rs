//! The flocks and birds of these tests.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Builder, Flock, Hatching, bird};
use flock_browser::Browser;

use crate::client::{TOKEN, poll};
use crate::common::{Boom, Counter, PATIENCE, Ponder};

/// Enables the live page, protected by a token. Birds are grounded (suspended) after their second
/// crash, and stay so.
pub(crate) fn watched(nest: Builder) -> Builder {
    let nest = nest.species::<Counter>().species::<Troubled>().restarts(1, 10 * PATIENCE);
    nest.revive_after(Duration::ZERO).http("127.0.0.1:0").http_token(TOKEN)
}

/// Starts a flock with counters named `user-0000`, `user-0001`, …
pub(crate) async fn flock_with(nests: usize, birds: usize) -> TestFlock {
    let flock = TestFlock::with(nests, watched).await;
    let names = (0..birds).map(|n| (format!("user-{n:04}"), 0));
    flock.nest(0).start_many::<Counter>(names).await.into_result().expect("the birds start");
    flock.one_life_each(birds, PATIENCE).await;
    for nest in flock.nests() {
        flock.eventually(PATIENCE, async || nest.count().await == birds).await;
        poll(|| nest.health(), |health| health.ready);
    }
    flock
}

pub(crate) async fn ground(nest: &Flock, name: &str) {
    for _ in 0..2 {
        nest.bird::<Counter>(name).unwrap().send(Boom).await.unwrap_err();
    }
}

pub(crate) fn docs(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(path)
}

/// An empty folder for the files of one test.
pub(crate) fn scratch(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// Each test needs its own `name`.
pub(crate) fn start_browser(name: &str) -> Browser {
    Browser::start(env!("CARGO_TARGET_TMPDIR"), name)
}

/// While a test holds this lock, a `Troubled` bird that handles `Ponder` blocks its thread.
pub(crate) static GATE: Mutex<()> = Mutex::new(());

/// A bird that can't hatch again after a crash.
pub(crate) struct Troubled;

impl Actor for Troubled {
    type Context = Context<Self>;
}

impl Bird for Troubled {
    type Args = ();

    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        anyhow::ensure!(bird.attempt() == 1, "the database is away");
        Ok(Self)
    }
}

bird!(Troubled as "troubled" { Boom, Ponder });

impl Handler<Boom> for Troubled {
    type Result = ();

    fn handle(&mut self, _: Boom, _: &mut Context<Self>) {
        panic!("boom")
    }
}

impl Handler<Ponder> for Troubled {
    type Result = ();

    fn handle(&mut self, _: Ponder, _: &mut Context<Self>) {
        drop(GATE.lock());
    }
}
