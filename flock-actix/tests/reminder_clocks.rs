//! Reminders follow the system clock when it is set, unless other nests show that it is wrong.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::TestClock;
use flock_actix::turmoil;
use flock_actix::watching::Event;

use crate::common::{HOUR, PATIENCE, seed, until};
use crate::mailer::{Office, mailers, remind};

#[simulated::test]
async fn a_reminder_fires_when_the_clocks_of_all_nests_are_set_past_it() {
    for nests in [1, 2] {
        let clock = TestClock::default();
        let shared = clock.clone();
        let (flock, office) = mailers(nests, move |nest| nest.clock(&shared)).await;
        remind(flock.nest(0), 1, "tomorrow", turmoil::now() + 24 * HOUR).await;
        clock.set_ahead(25 * HOUR);
        office.until(|state| state.sent == ["tomorrow"]).await;
    }
}

#[simulated::test]
async fn no_reminder_fires_early_after_the_clocks_of_all_nests_were_set_back() {
    for nests in [1, 2] {
        let clock = TestClock::default();
        let shared = clock.clone();
        let (flock, office) = mailers(nests, move |nest| nest.clock(&shared)).await;
        let mut events: Vec<_> = (0..nests).map(|nest| flock.nest(nest).events()).collect();
        clock.set_behind(2 * HOUR);
        for events in &mut events {
            until(events, |event| {
                event.to_string().contains("clock was set back by").then_some(())
            })
            .await;
        }
        let now = turmoil::now() - 2 * HOUR;
        remind(flock.nest(0), 1, "in an hour", now + HOUR).await;
        remind(flock.nest(0), 1, "now", now).await;
        office.until(|state| state.sent.iter().any(|name| name == "now")).await;
        assert_eq!(office.with(|state| state.sent.clone()), ["now"]);
    }
}

#[simulated::test]
async fn a_wrong_clock_on_one_nest_fires_no_reminder_early_even_when_its_peer_is_gone() {
    let (office, clock) = (Office::default(), TestClock::default());
    let nest = |name| office.nest(Flock::builder("post").name(name));
    let wrong = nest("wrong").clock(&clock).form_after(Duration::ZERO).join().await.expect("up");
    let right = nest("right").weight(0).seeds([seed(&wrong)]).form_after(PATIENCE);
    let right = right.join().await.expect("up");
    let mut events = wrong.events();
    remind(&wrong, 1, "in an hour", turmoil::now() + HOUR).await;
    clock.set_ahead(2 * HOUR);
    until(&mut events, |event| matches!(event, Event::ClockSkew { .. }).then_some(())).await;
    right.leave().await.expect("it leaves");
    // A peer's clock counts for 3 s after its last frame.
    remind(&wrong, 1, "soon", turmoil::now() + Duration::from_secs(5)).await;
    office.until(|state| !state.sent.is_empty()).await;
    assert_eq!(office.with(|state| state.sent.clone()), ["soon"]);
}
