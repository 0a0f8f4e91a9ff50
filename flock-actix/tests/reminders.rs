//! Reminders of birds in memory. Those of durable birds are tested in `durable`, and partitions in the simulator.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use flock_actix::requests::RequestError;
use flock_actix::turmoil;

use crate::common::{Add, PATIENCE};
use crate::room::{NEVER, RemindIn, SETS_A_REMINDER, SOON, room, rooms};

#[simulated::test]
async fn reminders_survive_idle_ends_moves_a_killed_nest_and_a_crash_of_their_handler() {
    let (mut flock, store) = rooms(3, SOON).await;
    store.get().crashes_left = 1;
    for id in 0..60 {
        room(flock.nest(0), id).send(RemindIn(Duration::from_secs(3))).await.expect("it is set");
    }
    store.until(|state| state.totals.len() == 60).await;
    flock.kill(1).await;
    flock.start_nest("nest-1").await;
    flock.nest(2).leave().await.expect("it leaves");
    store.until(|state| state.fired.iter().collect::<BTreeSet<_>>().len() == 60).await;
    flock.eventually(PATIENCE, || async { flock.nest(0).count().await == 0 }).await;
}

#[simulated::test]
async fn reminders_repeat_can_be_listed_and_cancelled_and_end_with_their_bird() {
    let (flock, store) = rooms(2, NEVER).await;
    let hatch = async || {
        room(flock.nest(0), 7).send(Add(1)).await.expect("it starts");
        store.get().handles[&7].0.clone()
    };
    let (reminders, far) = (hatch().await, turmoil::now() + Duration::from_secs(1 << 50));
    reminders.remind("tick", SystemTime::UNIX_EPOCH).every(SOON).await.expect("it is set");
    store.until(|state| state.fired.len() >= 3).await;
    for n in 1..64 {
        reminders.remind(n.to_string(), far).await.expect("it is set");
    }
    assert_eq!(reminders.remind("more", far).await, Err(RequestError::TooManyReminders));
    assert!(matches!(reminders.remind("", far).await, Err(RequestError::BadName(_))));
    let all = reminders.list().await.expect("a list");
    assert_eq!(
        (all.len(), &*all[0].name, all[0].every),
        (64, "tick", Some(Duration::from_millis(100)))
    );
    reminders.cancel("tick").await.expect("it is cancelled");
    assert_eq!(reminders.list().await.map(|all| all.len()), Ok(63));

    flock.nest(1).stop("room-7").await.expect("it stops");
    assert_eq!(hatch().await.list().await, Ok(Vec::new()));
    assert_eq!(reminders.remind("late", far).await, Err(RequestError::NoSuchBird));
}

#[simulated::test]
async fn a_bird_that_sets_its_reminder_in_hatch_receives_the_one_that_woke_it() {
    let (flock, store) = rooms(2, SOON).await;
    let bird = room(flock.nest(0), SETS_A_REMINDER);
    bird.send(RemindIn(Duration::from_secs(1))).await.expect("it is set");
    store.until(|state| !state.fired.is_empty()).await;
}
