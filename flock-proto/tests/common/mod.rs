//! Creates flocks for tests in the simulator.

// Each test program uses only some of these functions.
#![allow(dead_code)]

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName};

/// Creates the names `bird-0`, `bird-1` and so on.
pub(crate) fn names(n: usize) -> Vec<BirdName> {
    (0..n).map(|i| BirdName::new(&format!("bird-{i}")).expect("a valid name")).collect()
}

/// A flock with this many nests, all up, and these birds.
pub(crate) fn flock(seed: u64, nests: usize, birds: &[BirdName]) -> World {
    flock_on(World::new(seed), nests, birds)
}

/// Like [`flock`], in a simulator that was already configured.
pub(crate) fn flock_on(mut world: World, nests: usize, birds: &[BirdName]) -> World {
    for _ in 0..nests {
        world.add_host();
        world.run(Duration::from_millis(3));
    }
    assert!(world.run_until(Duration::from_secs(10), |w| w.up().len() == nests));
    world.run(Duration::from_secs(2));
    for name in birds {
        // The simulator makes some new birds fail to hatch. Retry, as a user would.
        loop {
            let req = world.start(0, name);
            assert!(world.run_until(Duration::from_secs(5), |w| w.answers.contains_key(&req)));
            if matches!(world.answers.get(&req), Some(Answer::Started { .. })) {
                break;
            }
        }
    }
    world
}
