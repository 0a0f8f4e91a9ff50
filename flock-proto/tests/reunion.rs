//! The merge of two flocks that have each started birds under the same names.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::wire::Frame;
use flock_proto::{BirdName, Input, NestState};

use crate::direct::Direct;

/// The final state that an instance of this bird returns when it ends.
fn state_of(name: &BirdName) -> Bytes {
    Bytes::copy_from_slice(name.as_str().as_bytes())
}

/// Nest 0 receives nest 1's registry, and finds that nest 1's birds win the name conflicts. So nest
/// 0 ends its own birds. At that point nest 0 still owns the names, because it doesn't see nest 1
/// as `Up` yet.
#[test]
fn states_of_instances_that_end_while_two_flocks_meet_are_merged() {
    let mut flocks = Direct::none();
    for _ in 0..2 {
        flocks.add(Duration::ZERO, |me, _| me.seeds.clear());
    }
    flocks.pass(Duration::from_secs(2));
    let birds: Vec<_> =
        (0..40).map(|n| BirdName::new(&format!("twin-{n}")).expect("a valid name")).collect();
    for nest in [0, 1] {
        flocks.start_all_from(nest, &birds, 0);
        flocks.pass(Duration::from_millis(100));
        flocks.hatch();
        flocks.pass(Duration::from_secs(1));
    }
    flocks.meet(0, 1);
    while flocks.ending.len() < birds.len() {
        let is_held = |frame: &Frame| matches!(frame, Frame::Swim(_));
        assert!(flocks.bring_one_but(is_held), "only {} birds ended", flocks.ending.len());
    }
    while flocks.nest(0).view().members().len() < 2 {
        assert!(flocks.bring_one(), "the nests never met");
    }
    let owned =
        |name: &BirdName| flocks.nest(0).view().owner(name.hash64()) == Some(flocks.nest(0).id());
    assert!(birds.iter().all(owned), "the other nest isn't up in this view");
    for (nest, name, fence) in std::mem::take(&mut flocks.ending) {
        assert_eq!(nest, 0, "the later start wins");
        let snapshot = Some(state_of(&name).into());
        flocks.feed(nest, Input::Ended { name, fence, snapshot });
    }
    flocks.pass(Duration::from_secs(2));
    let both = flocks.nest(1).view().clone();
    assert!(both.members().iter().filter(|nest| nest.state == NestState::Up).count() == 2);
    let stay = |name: &&BirdName| both.owner(name.hash64()) == Some(both.me());
    let stay: Vec<_> = birds.iter().filter(stay).collect();
    assert!(!stay.is_empty());
    for name in stay {
        let taken: Vec<_> = flocks.merged.iter().filter(|(_, merged, _)| merged == name).collect();
        assert_eq!(taken, [&(1, name.clone(), state_of(name))], "{name:?}");
    }
}

#[test]
fn a_first_hatch_that_fails_after_a_heal_keeps_the_bird_and_the_state_of_the_other_side() {
    let mut flock = Direct::of(2);
    let name = flock.names_of(0, "slow", 1).remove(0);
    flock.start_from(1, &name, 0);
    flock.pass(Duration::from_millis(100));
    let (_, _, first_fence) = flock.hatching.pop().expect("the first hatch, on nest 0");

    flock.muted.insert(0);
    flock.pass(Duration::from_secs(20));
    flock.hatch();
    flock.muted.clear();
    flock.break_link(0, 1);
    flock.pass(Duration::from_secs(15));
    let (nest, _, fence) = flock.departing.pop().expect("the second instance moves back");
    let snapshot = Some(state_of(&name).into());
    flock.feed(nest, Input::Departed { name: name.clone(), fence, crashes: Vec::new(), snapshot });
    flock.pass(Duration::from_secs(1));
    let merge = [(0, name.clone(), state_of(&name))];
    assert_eq!(std::mem::take(&mut flock.merged), merge);

    let reason = "the database has timed out".to_owned();
    flock.feed(0, Input::HatchFailed { name: name.clone(), fence: first_fence, reason });
    flock.pass(Duration::from_secs(1));
    assert_eq!(flock.hatching.len(), 1, "the bird hatches again");
    assert_eq!(flock.merged, merge);
}
