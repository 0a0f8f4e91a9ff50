//! Which state survives a heal if the species has no `merge`.

use std::ops::Range;
use std::time::Duration;

use flock_actix::testing::TestFlock;
use flock_actix::watching::{Event, Events};

use crate::common::{Warnings, at_once, start_on, until, wait_until};
use crate::lobby::{
    AnyLobby, Checkpointed, Moving, Visit, crash, lobbies, on_demand_name, split, visit,
};

const NOBODY: Range<u32> = 0..0;

/// A bird of nest 2 with these guests, in a flock that is split.
async fn parted<B: AnyLobby>(guests: Range<u32>) -> (TestFlock, String) {
    let flock = lobbies(|nest| nest).await;
    let (name, _) = start_on::<B>(&flock, 2, || 0).await;
    visit::<B>(flock.nest(0), &name, Visit::Enter(guests)).await;
    split(&flock).await;
    (flock, name)
}

/// Returns the number of guests after the heal, and how many losses the nests have reported.
async fn heal<B: AnyLobby>(flock: &TestFlock, name: &str) -> (usize, usize) {
    let mut events: Vec<Events> = flock.nests().map(|nest| nest.events()).collect();
    flock.heal();
    flock.agree().await;
    // Birds that calls have started on both sides merge without an event.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let guests = visit::<B>(flock.nest(0), name, Visit::Count).await;
    let events =
        events.iter_mut().flat_map(|events| std::iter::from_fn(|| at_once(events.recv())?));
    (guests, events.filter(|event| matches!(event, Event::StateLost { .. })).count())
}

/// The guests enter before the split, on the bird's own side, and on the other. Both sides also read.
async fn outcome<B: AnyLobby>([before, own, other]: [Range<u32>; 3]) -> (usize, usize) {
    let (flock, name) = parted::<B>(before).await;
    for (nest, guests) in [(2, own), (0, other)] {
        visit::<B>(flock.nest(nest), &name, Visit::Enter(guests)).await;
        visit::<B>(flock.nest(nest), &name, Visit::Count).await;
    }
    heal::<B>(&flock, &name).await
}

#[simulated::test(virtual_only)]
async fn the_only_changed_state_survives_on_either_side() {
    assert_eq!(outcome::<Checkpointed>([0..50, NOBODY, 50..70]).await, (70, 0));
    assert_eq!(outcome::<Checkpointed>([0..50, 50..60, NOBODY]).await, (60, 0));
    assert_eq!(outcome::<Checkpointed>([0..50, NOBODY, NOBODY]).await, (50, 0));
}

#[simulated::test(virtual_only)]
async fn without_checkpoints_states_are_compared_with_a_new_bird() {
    assert_eq!(outcome::<Moving>([NOBODY, NOBODY, 0..20]).await, (20, 0));
    assert_eq!(outcome::<Moving>([0..50, NOBODY, NOBODY]).await, (50, 0));
    assert_eq!(outcome::<Moving>([0..50, NOBODY, 50..70]).await, (50, 1));
}

#[simulated::test(virtual_only)]
async fn two_changed_states_are_a_warning() {
    let log = Warnings::install();
    assert_eq!(outcome::<Checkpointed>([0..50, 50..51, 60..80]).await, (51, 1));
    assert!(
        log.lines_of_this_thread().iter().any(|line| line.contains("lost state: it ran twice"))
    );
}

#[simulated::test(virtual_only)]
async fn an_instance_that_has_hatched_anew_takes_the_state_of_the_other() {
    async fn check<B: AnyLobby>() {
        let (flock, name) = parted::<B>(0..5).await;
        visit::<B>(flock.nest(0), &name, Visit::Enter(0..5)).await;
        crash::<B>(flock.nest(2), &name).await;
        assert_eq!(visit::<B>(flock.nest(2), &name, Visit::Count).await, 0);
        assert_eq!(heal::<B>(&flock, &name).await, (5, 0));
    }
    check::<Checkpointed>().await;
    check::<Moving>().await;
}

#[simulated::test(virtual_only)]
async fn of_two_birds_on_demand_the_changed_one_survives() {
    for (writer, reader) in [(0, 2), (2, 0)] {
        let flock = lobbies(|nest| nest).await;
        let name = on_demand_name(&flock);
        split(&flock).await;
        visit::<Moving>(flock.nest(writer), &name, Visit::Enter(0..9)).await;
        visit::<Moving>(flock.nest(reader), &name, Visit::Count).await;
        assert_eq!(heal::<Moving>(&flock, &name).await, (9, 0));
    }
}

#[simulated::test(virtual_only)]
async fn the_surviving_state_gets_a_checkpoint() {
    let (mut flock, name) = parted::<Checkpointed>(0..5).await;
    visit::<Checkpointed>(flock.nest(0), &name, Visit::Enter(5..25)).await;
    heal::<Checkpointed>(&flock, &name).await;
    flock.kill(2).await;
    flock.agree().await;
    assert_eq!(visit::<Checkpointed>(flock.nest(0), &name, Visit::Count).await, 25);
}

#[simulated::test(virtual_only)]
async fn the_changed_state_outlasts_a_leave_or_kill_while_the_stale_instance_ends() {
    for is_killed in [false, true] {
        let (mut flock, name) = parted::<Checkpointed>(0..5).await;
        visit::<Checkpointed>(flock.nest(0), &name, Visit::Enter(5..25)).await;
        let stale = flock.nest(2).bird::<Checkpointed>(&name).expect("a name");
        let long = Duration::from_secs(60);
        actix::spawn(async move { stale.send(Visit::Linger(long)).deadline(long).await });
        let mut events = flock.nest(2).events();
        flock.heal();
        until(&mut events, |event| matches!(event, Event::Merged(_)).then_some(())).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        if !is_killed {
            flock.nest(2).leave().await.expect("it leaves");
        }
        flock.kill(2).await;
        flock.agree().await;
        assert_eq!(visit::<Checkpointed>(flock.nest(0), &name, Visit::Count).await, 25);
    }
}

#[simulated::test(virtual_only)]
async fn changes_that_go_on_through_the_heal_are_all_kept() {
    let (flock, name) = parted::<Checkpointed>(0..1).await;
    let bird = flock.nest(0).bird::<Checkpointed>(&name).expect("a name");
    let mut events = flock.nest(2).events();
    let writes = async {
        for guest in 1.. {
            // The other instance is busy, and needs a while to end.
            let slow = bird.clone();
            actix::spawn(async move { slow.send(Visit::Linger(Duration::from_millis(500))).await });
            let count =
                visit::<Checkpointed>(flock.nest(0), &name, Visit::Enter(guest..guest + 1)).await;
            assert_eq!(count, guest as usize + 1);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let heals = async {
        wait_until("a guest has entered", async || {
            bird.send(Visit::Count).await.is_ok_and(|count| count > 1)
        })
        .await;
        flock.heal();
        until(&mut events, |event| matches!(event, Event::Merged(_)).then_some(())).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    tokio::select! {
        biased;
        () = writes => {}
        () = heals => {}
    }
}
