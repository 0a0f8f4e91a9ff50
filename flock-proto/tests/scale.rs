//! The work per bird must not grow with the number of birds. These tests measure work as loop
//! iterations, and compare a few birds with many.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::sim::entries_walked;
use flock_proto::{Answer, BirdName, BuildId, Config, Fence, Input};

use crate::direct::{Direct, SPECIES};

const FEW: usize = 300;
const MANY: usize = 8 * FEW;

/// A flock of two nests, the second of which runs this many birds.
fn flock_with(birds: usize, depart_window: usize) -> Direct {
    let mut flock = Direct::none();
    for _ in 0..2 {
        flock.add(Duration::ZERO, |_, config| {
            config.depart_window = depart_window;
            config.depart_bytes = 4096;
        });
    }
    flock.come_up();
    flock.pass(Duration::from_secs(2));
    let all = flock.names_of(1, "bird", birds);
    flock.start_all_from(1, &all, 0);
    flock.pass(Duration::from_millis(100));
    flock.hatch();
    flock.pass(Duration::from_millis(100));
    flock
}

/// Completes pending moves until none are left. Each bird moves with `state` as its snapshot.
/// Returns the number of moves.
fn let_move(flock: &mut Direct, state: Option<&Bytes>) -> u64 {
    let mut moved = 0;
    while !flock.departing.is_empty() {
        for (at, name, fence) in std::mem::take(&mut flock.departing) {
            let snapshot = state.cloned().map(Into::into);
            flock.feed(at, Input::Departed { name, fence, crashes: Vec::new(), snapshot });
            moved += 1;
        }
        flock.bring();
        flock.hatch();
        flock.bring();
    }
    moved
}

/// Runs `walk` with few birds and with many. Checks that the number of entries visited per bird
/// stays roughly the same.
fn compare(walk: impl Fn(usize) -> (u64, u64)) {
    let each = [FEW, MANY].map(|birds| {
        let (entries, birds) = walk(birds);
        assert!(birds > FEW as u64 / 8, "{birds} birds");
        entries / birds
    });
    assert!(
        each[1] <= 2 * each[0] + 8,
        "entries visited per bird, for few and for many birds: {each:?}"
    );
}

#[test]
fn the_work_to_move_a_bird_does_not_grow_with_the_number_of_birds() {
    compare(|birds| {
        let mut flock = flock_with(birds, 64);
        flock.add(Duration::ZERO, |_, _| {});
        flock.come_up();
        flock.pass(Duration::from_millis(600));
        let before = entries_walked();
        let moved = let_move(&mut flock, None);
        (entries_walked() - before, moved)
    });
}

#[test]
fn waiting_states_are_not_all_visited_whenever_one_arrives() {
    let state = Bytes::from(vec![7; 1024]);
    compare(|birds| {
        let mut flock = flock_with(birds, usize::MAX);
        let before = entries_walked();
        flock.weigh(1, 0);
        let moved = let_move(&mut flock, Some(&state));
        (entries_walked() - before, moved)
    });
}

#[test]
fn waiting_checkpoints_are_not_all_visited_whenever_one_arrives() {
    let state = Bytes::from(vec![7; 1024]);
    compare(|birds| {
        let mut flock = flock_with(birds, 64);
        let instances: Vec<(BirdName, Fence)> =
            flock.nest(1).instances().map(|(name, _, fence)| (name.clone(), fence)).collect();
        let before = entries_walked();
        let taken = instances.into_iter().map(|(name, fence)| {
            let snapshot = Some(state.clone().into());
            Input::Checkpoint { name, fence, number: 1, snapshot }
        });
        flock.feed(1, Input::Many(taken.collect()));
        flock.bring();
        assert_eq!(flock.nest(0).copies().0, birds);
        (entries_walked() - before, birds as u64)
    });
}

/// Adds a nest of this build that visits few names in each step.
fn add_with_short_steps(flock: &mut Direct, build: u64) -> usize {
    let at = flock.add(Duration::ZERO, |me, config| {
        me.hosting.builds.insert(SPECIES, BuildId(build));
        config.names_per_step = 32;
        config.listed_at_once = 32;
        config.depart_window = 16;
    });
    flock.come_up();
    at
}

/// Two nests of different builds. The second runs this many birds.
fn two_builds_with(birds: usize) -> Direct {
    let mut flock = Direct::none();
    add_with_short_steps(&mut flock, 0);
    add_with_short_steps(&mut flock, 1);
    flock.pass(Duration::from_secs(2));
    for names in flock.names_of(1, "bird", birds).chunks(100) {
        flock.start_all_from(1, names, 0);
        flock.pass(Duration::from_millis(10));
        flock.hatch();
    }
    // The nests remember the answers to these starts for a while.
    flock.pass(Duration::from_secs(70));
    flock
}

/// Lets the birds move and hatch, until none has for two seconds.
fn let_settle(flock: &mut Direct) {
    let mut calm = 0;
    while calm < 200 {
        flock.pass(Duration::from_millis(10));
        calm = if flock.departing.is_empty() && flock.hatching.is_empty() { calm + 1 } else { 0 };
        flock.depart();
        flock.hatch();
    }
}

#[test]
fn no_step_of_a_join_a_leave_or_a_failover_grows_with_the_number_of_birds() {
    let longest = [FEW, MANY].map(|birds| {
        let mut flock = two_builds_with(birds);
        flock.longest_step = 0;
        let third = add_with_short_steps(&mut flock, 1);
        let_settle(&mut flock);
        let req = flock.req();
        flock.feed(1, Input::Leave { req });
        let_settle(&mut flock);
        assert!(flock.nest(third).instances().count() > birds / 3);
        flock.kill(third);
        let_settle(&mut flock);
        assert_eq!(flock.nest(0).instances().count(), birds);
        flock.longest_step
    });
    assert!(
        longest[1] <= 2 * longest[0],
        "entries in one step, for few and many birds: {longest:?}"
    );
}

#[test]
fn the_inputs_of_one_step_share_its_budget_for_passes() {
    let walked = [1, 100].map(|inputs| {
        let mut flock = two_builds_with(MANY);
        let req = flock.req();
        let ticks = std::iter::repeat_with(|| Input::Tick).take(inputs);
        flock.longest_step = 0;
        flock.feed(1, Input::Many([Input::Leave { req }].into_iter().chain(ticks).collect()));
        flock.longest_step
    });
    assert!(walked[1] <= 2 * walked[0], "entries in a step with one and many inputs: {walked:?}");
}

#[test]
fn the_work_to_send_a_bird_to_another_build_does_not_grow_with_the_number_of_birds() {
    compare(|birds| {
        let mut flock = two_builds_with(birds);
        let instances: Vec<_> =
            flock.nest(1).instances().map(|(name, _, fence)| (name.clone(), fence)).collect();
        let before = entries_walked();
        // The birds ask faster than they can move.
        for some in instances.chunks(10) {
            let ask = |(name, fence)| Input::Divert { name, fence, to: vec![BuildId(0)] };
            flock.feed(1, Input::Many(some.iter().cloned().map(ask).collect()));
            flock.pass(Duration::from_micros(100));
        }
        let_settle(&mut flock);
        assert_eq!(flock.nest(0).instances().count(), birds);
        (entries_walked() - before, birds as u64)
    });
}

#[test]
fn a_bird_that_waits_for_another_build_overtakes_the_birds_of_a_rebalancing() {
    let mut flock = two_builds_with(MANY);
    let instances: Vec<_> =
        flock.nest(1).instances().map(|(name, _, fence)| (name.clone(), fence)).collect();
    let (name, fence) = instances[MANY / 2].clone();
    flock.weigh(1, 0);
    flock.pass(Duration::from_secs(1));
    assert!(flock.departing.iter().all(|(_, other, _)| *other != name));
    flock.feed(1, Input::Divert { name: name.clone(), fence, to: vec![BuildId(0)] });
    flock.depart();
    flock.bring();
    assert!(flock.departing.iter().any(|(_, other, _)| *other == name));
}

#[test]
fn the_last_moves_of_a_long_leave_may_take_long_too() {
    let mut flock = flock_with(FEW, 1);
    let req = flock.req();
    flock.feed(1, Input::Leave { req });
    flock.pass(Duration::from_secs(1));
    while !flock.answers.contains_key(&(1, req)) {
        let (_, queued) = flock.nest(1).move_counts();
        flock.pass(Duration::from_secs(if queued > 0 { 3 } else { 40 }));
        flock.depart();
        flock.bring();
        flock.hatch();
    }
    assert_eq!(flock.answers[&(1, req)], Answer::Left { left_behind: Vec::new() });
}

#[test]
fn a_leave_goes_on_while_many_birds_end_a_few_at_a_time() {
    let mut flock = flock_with(MANY, 256);
    let req = flock.req();
    flock.feed(1, Input::Leave { req });
    while !flock.answers.contains_key(&(1, req)) {
        flock.pass(Duration::from_secs(3));
        let later = flock.departing.split_off(flock.departing.len().min(100));
        flock.depart();
        flock.departing.extend(later);
        flock.bring();
        flock.hatch();
    }
    assert_eq!(flock.answers[&(1, req)], Answer::Left { left_behind: Vec::new() });
}

#[test]
fn a_leave_goes_on_beyond_its_time_while_queued_birds_keep_moving() {
    let mut flock = flock_with(FEW, 1);
    let req = flock.req();
    let begun = flock.now;
    flock.feed(1, Input::Leave { req });
    while !flock.answers.contains_key(&(1, req)) {
        flock.pass(Duration::from_secs(3));
        flock.depart();
        flock.bring();
        flock.hatch();
    }
    assert!(flock.now.since(begun) > Config::default().leave_for * 3 / 2);
    assert_eq!(flock.answers[&(1, req)], Answer::Left { left_behind: Vec::new() });
}
