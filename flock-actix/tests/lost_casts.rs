//! A cast that reaches no handler is counted once, whether it comes from the bird's nest or from another.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::TestFlock;

use crate::common::*;
use crate::gated::{Atomic, Gated, Now, open, reached};

async fn until_lost(flock: &TestFlock, casts: u64) {
    let lost = async |nest: &Flock| nest.counters().await.lost_casts;
    let sum = async || lost(flock.nest(0)).await + lost(flock.nest(1)).await;
    wait_until("the casts are counted", async || sum().await >= casts).await;
    assert_eq!(sum().await, casts);
}

#[simulated::test]
async fn casts_that_a_stopped_bird_cannot_handle_in_time_are_counted() {
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>()).await;
    let (name, bird) = start_on::<Gated>(&flock, 0, || ()).await;
    bird.do_send(Atomic("lost casts".into()));
    reached("lost casts").await;
    for nest in flock.nests() {
        (0..10).for_each(|_| nest.bird::<Gated>(&name).unwrap().do_send(Now));
    }
    flock.nest(1).stop(&name).deadline(HOUR).await.unwrap();
    open("lost casts");
    until_lost(&flock, 20).await;
}

#[simulated::test]
async fn casts_for_another_species_or_for_no_bird_are_counted_but_calls_and_chirps_are_not() {
    let flock = counters(2).await;
    let (parrot, _) = start_on::<Parrot>(&flock, 0, String::new).await;
    let _awake = counter(flock.nest(0), "nobody").keep_awake(Duration::from_millis(10));
    for nest in flock.nests() {
        for name in [&parrot, "nobody"] {
            counter(nest, name).do_send(Add(1));
            counter(nest, name).send(Add(1)).await.unwrap_err();
        }
    }
    until_lost(&flock, 4).await;
}

#[simulated::test(virtual_only)]
async fn a_full_mailbox_leaves_warnings_for_the_casts_of_other_birds() {
    let log = Warnings::install();
    let flock = TestFlock::with(2, |nest| nest.species::<Gated>().inbox_bytes(50_000)).await;
    let (name, bird) = start_on::<Gated>(&flock, 0, || ()).await;
    bird.do_send(Atomic("flood".into()));
    reached("flood").await;
    while bird.try_send(Now).is_ok() {}
    (0..77).for_each(|_| bird.do_send(Now));
    until_lost(&flock, 77).await;
    open("flood");
    bird.send(Now).wait_when_full().await.unwrap();
    counter(flock.nest(1), &name).do_send(Add(1));
    until_lost(&flock, 78).await;
    let causes =
        ["the waiting messages have used up their memory", "the bird is of another species"];
    let lines = log.lines_of_this_thread();
    let warnings =
        |why| lines.iter().filter(|line| line.contains(&format!("to {name}: {why}"))).count();
    assert_eq!(causes.map(warnings), [2, 1]);
}
