//! `birds` lists each bird once, whatever it does meanwhile.

use std::convert::Infallible;
use std::time::Duration;

use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, Stored, species};
use harness::Core;
use serde_json::Value;

use crate::common::{Counter, PATIENCE};
use crate::fixtures::TOKEN;
use crate::flockctl::program::Ctl;

const BIRDS: usize = 300;
const LISTS: usize = 20;

#[derive(Hatch)]
struct Owl(Stored<bool>);

#[species("owl", id = u64)]
impl Owl {
    pub(crate) fn settle(&mut self) {
        *self.0.write() = true;
    }

    pub(crate) const fn blink(&self) {}
}

async fn flock() -> TestFlock {
    TestFlock::with(3, |nest| {
        let nest = nest.species::<Owl>().idle_after::<Owl>(Duration::from_millis(10));
        nest.species::<Counter>().http("127.0.0.1:0").http_token(TOKEN)
    })
    .await
}

/// Checks some lists while `unrest` goes on.
async fn all_are_listed(
    flock: &TestFlock,
    command: &'static str,
    unrest: impl Future<Output = Infallible>,
) {
    let ctl = Ctl::of(flock.nest(0));
    let lists = tokio::task::spawn_blocking(move || {
        // On a slow machine the store may not answer in time, and the list then says so.
        let is_whole = |page: &Value| page["store_error"].is_null();
        let list = || flock_browser::poll(|| ctl.json(command), is_whole);
        std::iter::repeat_with(list).take(LISTS).collect::<Vec<_>>()
    });
    let lists = tokio::select! {
        biased;
        lists = lists => lists.unwrap(),
        never = unrest => match never {},
    };
    let size = |page: &Value| (page["birds"].as_array().unwrap().len(), page["total"].clone());
    assert_eq!(lists.iter().map(size).collect::<Vec<_>>(), vec![(BIRDS, BIRDS.into()); LISTS]);
}

#[tokio::test]
async fn birds_that_wake_and_fall_asleep_are_listed() {
    let _core = Core::take();
    let flock = flock().await;
    let owls: Vec<_> =
        (0..BIRDS as u64).map(|id| flock.nest(1).by_id::<Owl>(id).unwrap()).collect();
    for owl in &owls {
        owl.settle().once("key").await.unwrap();
    }
    flock.store().set_delay(Duration::from_millis(20));
    let wake = async {
        loop {
            for some in owls.chunks(20) {
                futures_util::future::join_all(some.iter().map(|owl| owl.blink())).await;
            }
        }
    };
    all_are_listed(&flock, "birds --stored --limit 1000", wake).await;
}

#[tokio::test]
async fn birds_that_move_are_listed() {
    let _core = Core::take();
    let flock = flock().await;
    let names = (0..BIRDS).map(|number| (format!("counter-{number}"), 0));
    flock.nest(0).start_many::<Counter>(names).await.into_result().unwrap();
    flock.eventually(PATIENCE, async || flock.nest(0).count().await == BIRDS).await;
    let move_about = async {
        loop {
            for weight in [0, 1] {
                flock.nest(1).set_weight(weight).await.unwrap();
                // Paces the moves, and orders nothing.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    };
    all_are_listed(&flock, "birds --limit 1000", move_about).await;
}
