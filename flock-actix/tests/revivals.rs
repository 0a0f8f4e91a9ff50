//! Grounded birds that come back by themselves.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use tokio::time::{Instant, sleep, sleep_until};

use crate::common::{HOUR, start_on};
use crate::lobby::{Moving, Visit, crash, lobbies};

const PAUSE: Duration = Duration::from_secs(20);
const MARGIN: Duration = Duration::from_secs(2);

async fn grounded() -> (TestFlock, String) {
    let flock = lobbies(|nest| nest.restarts(0, HOUR).revive_after(PAUSE)).await;
    let (name, _) = start_on::<Moving>(&flock, 2, || 0).await;
    crash::<Moving>(flock.nest(0), &name).await;
    (flock, name)
}

async fn count(nest: &Flock, name: &str) -> Result<usize, CallError> {
    nest.bird::<Moving>(name).expect("a name").send(Visit::Count).await
}

async fn assert_revives_at(time: Instant, nest: &Flock, name: &str) {
    sleep_until(time - MARGIN).await;
    assert!(matches!(count(nest, name).await, Err(CallError::Grounded { .. })));
    sleep_until(time + MARGIN).await;
    assert_eq!(count(nest, name).await, Ok(0));
}

#[simulated::test(virtual_only)]
async fn a_grounded_bird_comes_back_after_each_pause_unless_it_is_stopped() {
    let (flock, name) = grounded().await;
    let nest = flock.nest(0);
    for _ in 0..2 {
        assert_revives_at(Instant::now() + PAUSE, nest, &name).await;
        crash::<Moving>(nest, &name).await;
    }
    nest.stop(&name).await.expect("it stops");
    sleep(PAUSE + MARGIN).await;
    assert_eq!(count(nest, &name).await, Err(CallError::NoSuchBird));
}

#[simulated::test(virtual_only)]
async fn a_grounded_bird_comes_back_in_time_although_its_nest_dies() {
    let (mut flock, name) = grounded().await;
    let due = Instant::now() + PAUSE;
    sleep(PAUSE / 4).await;
    flock.kill(2).await;
    assert_revives_at(due, flock.nest(0), &name).await;
}

#[simulated::test(virtual_only)]
async fn a_nest_that_joins_later_revives_the_birds_of_those_that_leave() {
    let (mut flock, name) = grounded().await;
    let late = flock.start_nest("late").await;
    let due = Instant::now() + PAUSE;
    for nest in 0..late {
        flock.nest(nest).leave().await.expect("it leaves");
    }
    assert_revives_at(due, flock.nest(late), &name).await;
}

#[simulated::test(virtual_only)]
async fn a_pause_of_zero_revives_nothing() {
    let flock = lobbies(|nest| nest.restarts(0, HOUR).revive_after(Duration::ZERO)).await;
    let (name, _) = start_on::<Moving>(&flock, 2, || 0).await;
    crash::<Moving>(flock.nest(0), &name).await;
    sleep(PAUSE).await;
    assert!(matches!(count(flock.nest(0), &name).await, Err(CallError::Grounded { .. })));
}
