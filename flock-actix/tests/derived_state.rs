//! `#[derive(Migrate)]` is all that a species needs to keep its state.

use flock_actix::in_memory::{Migrate, Standby};
use flock_actix::testing::TestFlock;
use flock_actix::{Hatch, species};
use serde::{Deserialize, Serialize};
use tokio::time::{Duration, sleep};

const PERIOD: Duration = Duration::from_millis(100);

#[derive(Clone, Hatch, Serialize, Deserialize, Migrate)]
#[migrate(standby = Standby::every(PERIOD))]
struct Score(#[hatch(default)] u64);

#[species("score", id = u8, in_memory)]
impl Score {
    pub(crate) fn add(&mut self, points: u64) -> u64 {
        self.0 += points;
        self.0
    }
}

/// Adds a point to each bird, and returns their sum.
async fn add_to_all(flock: &TestFlock) -> u64 {
    let mut sum = 0;
    for id in 0..20 {
        sum += flock.nest(0).by_id::<Score>(id).unwrap().add(1).await.unwrap();
    }
    sum
}

#[simulated::test(virtual_only)]
async fn the_state_outlasts_a_join_and_a_kill_without_the_word_migrates() {
    let mut flock = TestFlock::with(1, |nest| nest.species::<Score>()).await;
    assert_eq!(add_to_all(&flock).await, 20);
    let joiner = flock.start_nest("joiner").await;
    flock.agree().await;
    sleep(20 * PERIOD).await;
    assert!(!flock.nest(joiner).local_birds().await.is_empty());
    assert_eq!(add_to_all(&flock).await, 40);

    sleep(5 * PERIOD).await;
    flock.kill(joiner).await;
    flock.agree().await;
    assert_eq!(add_to_all(&flock).await, 60);
}

#[simulated::test(virtual_only)]
async fn an_idle_bird_that_does_not_save_its_state_stays_awake() {
    let flock =
        TestFlock::with(1, |nest| nest.species::<Score>().idle_after::<Score>(PERIOD)).await;
    for sum in [20, 40, 60] {
        assert_eq!(add_to_all(&flock).await, sum);
        sleep(20 * PERIOD).await;
    }
}
