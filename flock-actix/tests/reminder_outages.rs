//! Reminders while something that their birds need is slow or away.

use std::time::Duration;

use flock_actix::birds::HatchWhy;
use flock_actix::calls::{CallError, Chirp};
use flock_actix::testing::TestClock;
use flock_actix::turmoil;
use flock_actix::watching::Event;

use crate::common::{HOUR, PATIENCE, until};
use crate::mailer::{CUSTOMER, Mailer, Panic, chirp, mailers, remind};
use crate::room::SOON;

#[simulated::test]
async fn reminders_that_panic_in_an_outage_do_not_ground_their_bird_but_calls_still_do() {
    let (flock, office) = mailers(1, |nest| nest.restarts(0, HOUR)).await;
    let (nest, names) = (flock.nest(0), ["early", "late"]);
    chirp(nest, 1).await;
    office.with(|state| state.mail_fails = true);
    let at = turmoil::now() + Duration::from_secs(1);
    for name in names {
        remind(nest, 1, name, at).await;
    }
    office.until(|state| names.iter().all(|name| state.tries.get(*name) >= Some(&2))).await;
    office.with(|state| state.mail_fails = false);
    office.until(|state| state.sent.len() == 2).await;
    chirp(nest, 1).await;

    let (mailer, mut events) = (nest.by_id::<Mailer>(1).expect("a name"), nest.events());
    assert_eq!(mailer.send(Panic).await, Err(CallError::Crashed));
    until(&mut events, |event| matches!(event, Event::Grounded { crashes: 1, .. }).then_some(()))
        .await;
    assert!(mailer.send(Chirp).await.is_err());
}

#[simulated::test]
async fn birds_that_are_due_together_wake_a_few_at_a_time_and_callers_go_first() {
    const BIRDS: u32 = 600;
    let clock = TestClock::default();
    let shared = clock.clone();
    let (flock, office) =
        mailers(1, move |nest| nest.clock(&shared).idle_after::<Mailer>(SOON)).await;
    let (nest, midnight) = (flock.nest(0), turmoil::now() + HOUR);
    for id in 0..BIRDS {
        remind(nest, id, &id.to_string(), midnight).await;
    }
    let ended = format!("flock_idle_ends_total {BIRDS}\n");
    flock.eventually(PATIENCE, || async { nest.metrics().await.contains(&ended) }).await;
    office.with(|state| (state.database_hangs, state.hatches) = (true, Vec::new()));
    clock.set_ahead(2 * HOUR);
    office.until(|state| !state.hatches.is_empty()).await;

    chirp(nest, CUSTOMER).await;
    let ahead = office.with(|state| state.hatches.iter().position(|(id, _)| *id == CUSTOMER));
    assert!(ahead <= Some(128), "{ahead:?} hatches began before that of the caller");
    office.with(|state| state.database_hangs = false);
    office.until(|state| state.sent.len() >= BIRDS as usize).await;
    assert!(office.with(|state| state.tries.values().all(|tries| *tries == 1)));
    assert!(office.with(|state| {
        state.hatches.iter().all(|hatch| hatch.1 == HatchWhy::Wake || hatch.0 == CUSTOMER)
    }));
}

#[simulated::test]
async fn only_the_last_nest_that_leaves_reports_the_reminders_as_lost() {
    let (flock, _) = mailers(2, |nest| nest).await;
    for id in 0..3 {
        remind(flock.nest(0), id, "rent", turmoil::now() + HOUR).await;
    }
    let mut told = Vec::new();
    for nest in [flock.nest(0), flock.nest(1)] {
        let mut events = nest.events();
        nest.leave().await.expect("it leaves");
        let mut lost = Vec::new();
        while let Some(event) = events.recv().await {
            lost.extend(
                event.to_string().split_once(" reminders are lost").map(|parts| parts.0.to_owned()),
            );
        }
        told.push(lost);
    }
    assert_eq!(told, [vec![], vec!["3"]]);
}
