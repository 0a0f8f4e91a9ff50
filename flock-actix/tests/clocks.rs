//! Clocks that NTP corrects after a nest has started.

use std::time::Duration;

use crate::common::*;
use flock_actix::Flock;
use flock_actix::testing::TestClock;
use flock_actix::watching::{Event, Events};

/// A clock that is an hour behind until the test corrects it.
fn late() -> TestClock {
    let clock = TestClock::default();
    clock.set_behind(HOUR);
    clock
}

async fn sees(events: &mut Events, name: &str) {
    let up = |event: &Event| matches!(event, Event::NestUp(nest) if nest.as_str() == name);
    until(events, |event| up(event).then_some(())).await;
}

#[simulated::test]
async fn a_nest_that_was_refused_for_its_clock_joins_once_the_clock_is_correct() {
    let (one, clock) = (lone("clocks").name("one").join().await.expect("up"), late());
    let two = Flock::builder("clocks").name("two").species::<Counter>().seeds([seed(&one)]);
    let two = two.clock(&clock).form_after(PATIENCE);
    let mut events = two.events();
    let joining = actix::spawn(two.join());
    let refused = until(&mut events, why).await;
    assert!(refused.contains("behind that of one, and clocks may differ by 10s"), "{refused}");
    clock.set_ahead(Duration::ZERO);
    let _two = joining.await.expect("no panic").expect("it joins");
    sees(&mut events, "one").await;
}

#[simulated::test]
async fn a_flock_that_started_with_a_wrong_clock_can_be_joined_once_the_clock_is_correct() {
    let clock = late();
    let one = lone("clocks").name("one").clock(&clock).join().await.expect("up");
    let mut events = one.events();
    one.start::<Counter>("robin", 40).await.expect("it starts");
    clock.set_ahead(Duration::ZERO);
    let two = Flock::builder("clocks").name("two").species::<Counter>().seeds([seed(&one)]);
    let two = two.join().await.expect("it joins");
    sees(&mut events, "two").await;
    assert!(counter(&two, "robin").send(Add(2)).await.is_ok());
}
