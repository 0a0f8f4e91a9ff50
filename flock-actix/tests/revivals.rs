//! Grounded birds that come back by themselves.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use flock_actix::testing::TestFlock;
use tokio::time::{Instant, sleep, sleep_until};

use crate::common::{HOUR, start_on};
use crate::lobby::{Moving, Visit, crash, lobbies, on_demand_name};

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

/// Grounds the bird, and returns after how many seconds it answers again.
async fn pause_after_crash(nest: &Flock, name: &str) -> u64 {
    crash::<Moving>(nest, name).await;
    let grounded = Instant::now();
    while let Err(error) = count(nest, name).await {
        assert!(matches!(error, CallError::Grounded { .. }), "{error}");
        assert!(grounded.elapsed() < 2 * PAUSE, "the bird stays grounded");
        sleep(Duration::from_millis(200)).await;
    }
    grounded.elapsed().as_secs()
}

#[simulated::test(virtual_only)]
async fn by_default_the_pause_begins_at_five_seconds_and_doubles() {
    let flock = lobbies(|nest| nest.restarts(0, HOUR)).await;
    let (name, _) = start_on::<Moving>(&flock, 2, || 0).await;
    for expected in [5, 10, 20] {
        let pause = pause_after_crash(flock.nest(0), &name).await;
        assert!((expected..=expected + 1).contains(&pause), "{pause} s, not {expected} s");
    }
}

#[simulated::test(virtual_only)]
async fn six_panics_and_a_deploy_leave_no_bird_closed() {
    let mut flock = lobbies(|nest| nest).await;
    let (name, _) = start_on::<Moving>(&flock, 2, || 0).await;
    for _ in 0..6 {
        crash::<Moving>(flock.nest(0), &name).await;
    }
    assert!(matches!(count(flock.nest(0), &name).await, Err(CallError::Grounded { .. })));
    for nest in 0..3 {
        flock.deploy(nest, |nest| nest.species::<Moving>()).await;
    }
    sleep(Duration::from_secs(5) + MARGIN).await;
    assert_eq!(count(flock.nest(0), &name).await, Ok(0));
}

fn enter(nest: &Flock, name: &str, guests: std::ops::Range<u32>) {
    let bird = nest.bird::<Moving>(name).expect("a name");
    guests.for_each(|guest| bird.do_send(Visit::Enter(guest..guest + 1)));
}

#[simulated::test(virtual_only)]
async fn casts_wait_for_a_grounded_bird_even_if_its_nest_leaves() {
    for leaves in [false, true] {
        let flock = lobbies(|nest| nest.restarts(0, HOUR).revive_after(PAUSE)).await;
        let (name, bird) = start_on::<Moving>(&flock, 2, || 0).await;
        // These are in the mailbox when the bird is grounded.
        bird.do_send(Visit::Panic);
        enter(flock.nest(2), &name, 0..10);
        for round in 1..=5 {
            sleep(Duration::from_millis(700)).await;
            enter(flock.nest(round as usize % 3), &name, round * 10..round * 10 + 10);
            assert!(matches!(count(flock.nest(0), &name).await, Err(CallError::Grounded { .. })));
        }
        if leaves {
            let began = Instant::now();
            flock.nest(2).leave().await.expect("it leaves");
            assert!(began.elapsed() < MARGIN, "the casts don't delay the leave");
        }
        sleep(PAUSE).await;
        assert_eq!(count(flock.nest(0), &name).await, Ok(60));
    }
}

#[simulated::test(virtual_only)]
async fn the_casts_of_a_grounded_bird_that_is_stopped_never_reach_the_next_of_its_name() {
    for is_on_demand in [false, true] {
        let flock = lobbies(|nest| nest.restarts(0, HOUR)).await;
        let nest = flock.nest(0);
        let name = if is_on_demand {
            on_demand_name(&flock)
        } else {
            start_on::<Moving>(&flock, 2, || 0).await.0
        };
        assert_eq!(count(nest, &name).await, Ok(0));
        crash::<Moving>(nest, &name).await;
        enter(nest, &name, 0..10);
        nest.stop(&name).await.expect("it stops");
        if !is_on_demand {
            nest.start::<Moving>(&name, 0).await.expect("it starts");
        }
        assert_eq!(count(nest, &name).await, Ok(0));
        sleep(MARGIN).await;
        assert_eq!(count(nest, &name).await, Ok(0));
    }
}
