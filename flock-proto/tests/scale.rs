//! The work per bird must not grow with the number of birds. These tests measure work as loop
//! iterations, and compare a few birds with many.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::sim::entries_walked;
use flock_proto::{BirdName, Fence, Input};

use crate::direct::Direct;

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
