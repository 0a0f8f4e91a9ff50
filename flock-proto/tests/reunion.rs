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
