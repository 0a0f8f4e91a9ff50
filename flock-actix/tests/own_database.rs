//! Birds that load their state from the user's database in `hatch`, and save it in `before_end`.

use std::time::Duration;

use flock_actix::Bird;
use flock_actix::birds::{ById, Hears};
use flock_actix::nests::Policy;
use flock_actix::watching::Event;

use crate::common::{Add, HOUR, PATIENCE, until};
use crate::note::*;

const SOON: Duration = Duration::from_millis(200);

#[simulated::test]
async fn no_change_is_lost_at_a_join_a_leave_a_stop_or_the_end_of_the_last_nest() {
    let (mut flock, db) = notes(1, |nest| nest).await;
    let add = async |nest, expected| {
        for id in 0..100 {
            assert_eq!(note(&nest, id).send(Add(1)).deadline(PATIENCE).await, Ok(expected), "{id}");
        }
    };
    add(flock.nest(0).clone(), 1).await;
    flock.start_nest("nest-1").await;
    db.journal.has("hatch Move", 1).await;
    add(flock.nest(1).clone(), 2).await;
    flock.nest(0).leave().await.expect("it leaves");
    add(flock.nest(1).clone(), 3).await;
    flock.nest(1).stop("note-7").await.expect("it stops");
    assert_eq!(db.total("note-7"), 3);
    flock.nest(1).leave().await.expect("it leaves");

    assert_eq!(db.get().totals.values().filter(|total| **total == 3).count(), 100);
    let ends = ["end Move", "end Stop", "end Shutdown", "end "].map(|end| db.journal.count(end));
    assert_eq!(ends, [100, 1, 99, 200]);
}

#[simulated::test]
async fn an_idle_bird_runs_both_hooks_and_stays_awake_if_it_cannot_save() {
    let (flock, db) = notes(1, |nest| nest.idle_after::<Note>(SOON)).await;
    let mut events = flock.nest(0).events();
    db.get().is_down = true;
    assert_eq!(note(flock.nest(0), 1).send(Add(1)).await, Ok(1));
    until(&mut events, |event| matches!(event, Event::NotSaved { .. }).then_some(())).await;
    db.get().is_down = false;
    db.journal.has("stopped", 1).await;
    assert_eq!(db.journal.lines("end")[..2], ["end before_idle_end note-1", "end Idle note-1"]);
    assert_eq!((db.total("note-1"), db.journal.count("hatch")), (1, 1));
}

#[simulated::test]
async fn a_save_that_fails_panics_or_hangs_is_reported_and_the_bird_ends() {
    let (flock, db) = notes(1, |nest| nest.drain_timeout(Duration::from_secs(1))).await;
    let (nest, mut events) = (flock.nest(0), flock.nest(0).events());
    let mut reason = async || {
        note(nest, 1).send(Add(1)).await.expect("it starts");
        nest.stop("note-1").await.expect("it stops");
        let reason = |event: &Event| match event {
            Event::EndedUnsaved { why, .. } => Some(why.clone()),
            _ => None,
        };
        until(&mut events, reason).await
    };
    db.get().is_down = true;
    assert_eq!(reason().await, "the database is down");
    db.get().panics = true;
    assert_eq!(reason().await, "panicked: the driver has a bug");
    db.journal.close("save");
    assert_eq!(reason().await, "it took longer than 1s");
}

#[simulated::test]
async fn no_timer_changes_the_state_after_it_was_saved() {
    let (flock, db) = notes(1, |nest| nest).await;
    note(flock.nest(0), 1).send(Feed { touches: false }).await.expect("it starts");
    flock.nest(0).stop("note-1").await.expect("it stops");
    assert_eq!(db.journal.lines("stopped"), [format!("stopped note-1 {}", db.total("note-1"))]);
}

#[simulated::test]
async fn a_killed_nest_runs_no_hook() {
    let (mut flock, db) = notes(1, |nest| nest).await;
    note(flock.nest(0), 1).send(Add(1)).await.expect("it starts");
    flock.kill(0).await;
    assert_eq!(db.journal.count("end"), 0);
}

#[simulated::test]
async fn birds_save_when_their_nest_loses_its_quorum() {
    let (flock, db) = notes(2, |nest| nest.policy(Policy::Majority)).await;
    assert_eq!(note(flock.nest(0), 1).send(Add(1)).deadline(PATIENCE).await, Ok(1));
    flock.partition(&[0], &[1]);
    db.journal.has("saved", 1).await;
    assert_eq!(db.journal.lines("end"), ["end NoQuorum note-1"]);
}

#[simulated::test]
async fn a_bird_that_rehatches_sees_the_changes_of_its_rival_after_a_partition() {
    let (flock, db) = notes(2, |nest| nest).await;
    let add = async |nest, id, n| fresh_note(flock.nest(nest), id).send(Add(n)).await;
    for id in 0..20 {
        assert_eq!(add(0, id, 1).await, Ok(1));
    }
    let of_nest_0 = flock.nest(0).local_birds().await;
    flock.partition(&[0], &[1]);
    flock.eventually(PATIENCE, || async { flock.nest(1).nests().await.len() == 1 }).await;
    for id in 0..20 {
        assert_eq!(add(1, id, 1).await, Ok(2));
    }
    flock.heal();
    flock.agree().await;
    flock.one_life_each(20, PATIENCE).await;
    for id in 0..20 {
        flock.eventually(PATIENCE, || async { add(0, id, 0).await == Ok(2) }).await;
    }
    let name = of_nest_0.first().expect("a bird");
    assert!(db.journal.lines("hatch Superseded").contains(&format!("hatch Superseded {name}")));
    let fences = |of| db.journal.lines(&format!("{of} fence {name} ")).into_iter();
    for last in fences("last") {
        let first = last.replace("last", "first");
        assert!(
            fences("first").any(|fence| fence == first),
            "no instance gets a raised token: {last}"
        );
    }
}

/// Gives a bird two instances in a partition, and returns the saves that the heal causes.
async fn saves_at_a_heal<B>() -> Vec<String>
where
    B: Bird<Args = u32> + ById + Hears<Add>,
{
    let (flock, db) = notes(2, |nest| nest).await;
    let add = async |nest: usize| {
        let bird = flock.nest(nest).by_id::<B>(1).expect("a name");
        bird.send(Add(1)).deadline(PATIENCE).await.expect("it answers")
    };
    add(0).await;
    flock.partition(&[0], &[1]);
    for nest in 0..2 {
        flock.eventually(PATIENCE, || async { flock.nest(nest).nests().await.len() == 1 }).await;
        add(nest).await;
    }
    flock.heal();
    db.journal.has("hatch Superseded", 1).await;
    db.journal.has("stopped", 2).await;
    db.journal.lines("end Superseded")
}

#[simulated::test]
async fn a_superseded_instance_saves_only_if_its_species_is_fenced() {
    assert_eq!(saves_at_a_heal::<Note>().await, [""; 0]);
    assert_eq!(saves_at_a_heal::<FencedNote>().await, ["end Superseded fenced-1"; 2]);
}

#[simulated::test]
async fn joins_and_leaves_supersede_no_bird() {
    let (mut flock, db) = notes(2, |nest| nest).await;
    for id in 0..50 {
        assert_eq!(fresh_note(flock.nest(0), id).send(Add(1)).await, Ok(1));
    }
    for old in 0..2 {
        flock.start_nest(&format!("new-{old}")).await;
        flock.nest(old).leave().await.expect("it leaves");
    }
    for id in 0..50 {
        assert_eq!(fresh_note(flock.nest(2), id).send(Add(1)).await, Ok(2));
    }
    assert_eq!(db.journal.lines("hatch Superseded"), [""; 0]);
}

#[simulated::test]
async fn idle_birds_save_a_few_at_a_time_and_answer_while_they_wait() {
    let (flock, db) = notes(1, |nest| {
        nest.idle_after::<Note>(SOON).idle_after::<FreshNote>(2 * SOON).drain_timeout(HOUR)
    })
    .await;
    let nest = flock.nest(0);
    db.journal.close("save");
    for id in 0..100 {
        note(nest, id).send(Add(1)).await.expect("it starts");
    }
    // A bird of another species is idle later than all of them.
    fresh_note(nest, 0).send(Add(1)).await.expect("it starts");
    db.journal.has("end Idle fresh-0", 1).await;
    assert_eq!(db.journal.count("end Idle note"), 32);

    let saves = db.journal.lines("end Idle");
    let waits = |id: &u32| !saves.contains(&format!("end Idle note-{id}"));
    let queued: Vec<u32> = (0..100).filter(waits).collect();
    assert_eq!(note(nest, queued[0]).send(Add(1)).await, Ok(2));
    // A bird that is stopped doesn't wait behind the idle ones either.
    let stop = actix::spawn(nest.stop(&format!("note-{}", queued[1])).into_future());
    db.journal.has("end Stop", 1).await;

    db.journal.open("save");
    stop.await.expect("no panic").expect("it stops");
    db.journal.has("stopped note", 100).await;
    assert_eq!(db.get().totals.values().sum::<u64>(), 102);
}

#[simulated::test]
async fn the_birds_of_the_last_nest_do_not_all_save_at_once() {
    let (flock, db) = notes(1, |nest| nest.drain_timeout(HOUR)).await;
    for id in 0..400 {
        note(flock.nest(0), id).send(Add(1)).await.expect("it starts");
    }
    db.journal.close("save");
    let open = async {
        db.journal.has("end Shutdown", 256).await;
        let all_end = || async { flock.nest(0).local_birds().await.is_empty() };
        flock.eventually(PATIENCE, all_end).await;
        db.journal.open("save");
    };
    tokio::join!(flock.nest(0).leave(), open).0.expect("it leaves");
    assert_eq!((db.journal.count("saved"), { db.get().most_saving }), (400, 256));
}

#[simulated::test]
async fn idle_hooks_that_call_each_other_hold_up_no_caller_and_both_finish() {
    let (flock, db) = notes(1, |nest| nest.idle_after::<Note>(SOON).drain_timeout(HOUR)).await;
    let [one, other] = [1, 2].map(|id| note(flock.nest(0), id));
    db.journal.close("friend");
    one.send(Befriend(other.clone())).await.expect("it starts");
    other.send(Befriend(one.clone())).await.expect("it starts");
    db.journal.has("calls its friend", 2).await;
    db.journal.open("friend");
    assert!(one.send(Add(1)).deadline(PATIENCE).await.is_ok());
    db.journal.has("has called its friend", 2).await;
    flock
        .eventually(PATIENCE, || async { (db.total("note-1"), db.total("note-2")) == (11, 10) })
        .await;
}

#[simulated::test]
async fn messages_to_its_addr_keep_a_bird_awake_only_if_it_says_so() {
    let (flock, db) = notes(1, |nest| nest.idle_after::<Note>(SOON)).await;
    note(flock.nest(0), 1).send(Feed { touches: true }).await.expect("it starts");
    for ends in 1..=2 {
        note(flock.nest(0), 2).send(Feed { touches: false }).await.expect("it starts");
        db.journal.has("stopped note-2", ends).await;
    }
    assert_eq!(db.journal.count("end Idle note-1"), 0);
}
