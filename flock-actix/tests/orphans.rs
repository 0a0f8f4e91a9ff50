//! Birds with an idle time whose nest dies. They don't hatch until they are needed.

use std::time::Duration;

use flock_actix::birds::HatchWhy;
use flock_actix::requests::Cause;
use flock_actix::watching::Event;

use crate::common::{PATIENCE, until};
use crate::mailer::{Mailer, chirp, mailers};

#[simulated::test]
async fn the_birds_of_a_killed_nest_are_not_reported_as_idle_and_hatch_as_lost() {
    let (mut flock, office) =
        mailers(2, |nest| nest.idle_after::<Mailer>(Duration::from_secs(3600))).await;
    for id in 0..30 {
        chirp(flock.nest(0), id).await;
    }
    flock.eventually(PATIENCE, || async { flock.nest(0).count().await == 30 }).await;
    let (mut events, nest) = (flock.nest(0).events(), flock.nest(0).clone());
    office.with(|state| state.hatches.clear());
    flock.kill(1).await;
    until(&mut events, |event| matches!(event, Event::NestDown(_)).then_some(())).await;
    // A start is answered only when the nest has taken over the names of the dead one.
    for id in 100..130 {
        nest.start::<Mailer>(&format!("mailer-{id}"), id).await.expect("it starts");
    }
    assert_eq!(nest.count().await, 60);
    for id in 0..30 {
        chirp(&nest, id).await;
    }
    let whys: Vec<_> = office.with(|state| {
        state.hatches.iter().filter(|hatch| hatch.0 < 30).map(|hatch| hatch.1).collect()
    });
    assert!(!whys.is_empty() && whys.iter().all(|why| *why == HatchWhy::NestLost), "{whys:?}");
}

#[simulated::test]
async fn the_birds_of_a_killed_nest_end_as_idle_if_nobody_calls_them() {
    let (mut flock, _) = mailers(2, |nest| nest.idle_after::<Mailer>(Duration::from_secs(2))).await;
    for id in 0..30 {
        chirp(flock.nest(0), id).await;
    }
    let mut events = flock.nest(0).events();
    flock.kill(1).await;
    until(&mut events, |event| matches!(event, Event::Ended(_, Cause::Idle)).then_some(())).await;
    flock.eventually(PATIENCE, || async { flock.nest(0).count().await == 0 }).await;
}
