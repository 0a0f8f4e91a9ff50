//! Creates flocks in the simulator, and reads what happened in them.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName, Nest, ReqId};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// The kind of the `Roster` frame, which carries the members' metadata.
pub(crate) const ROSTER: u8 = 12;

pub(crate) fn name(text: &str) -> BirdName {
    BirdName::new(text).expect("a valid name")
}

pub(crate) fn names(n: usize) -> Vec<BirdName> {
    (0..n).map(|i| name(&format!("bird-{i}"))).collect()
}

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

/// Waits until every nest has this many records. A start is answered as soon as two have its own.
#[track_caller]
pub(crate) fn await_records(world: &mut World, count: usize) {
    assert!(world.run_until(SECOND, |world| nests(world).all(|nest| nest.count() == count)));
}

pub(crate) fn nests(world: &World) -> impl Iterator<Item = &Nest> {
    world.running().into_iter().filter_map(|host| world.nest(host))
}

/// Whether no bird has more than one instance.
pub(crate) fn none_runs_twice(world: &World) -> bool {
    world.hosts_by_bird().values().all(|at| at.len() == 1)
}

/// How many birds have moved so far.
pub(crate) fn moved(world: &World) -> u64 {
    world.events.get("moved").copied().unwrap_or(0)
}

/// The number and the total bytes of the frames of this kind that have arrived.
pub(crate) fn frames(world: &World, kind: u8) -> (u64, u64) {
    world.kinds.get(&kind).copied().unwrap_or_default()
}

pub(crate) fn answer(world: &mut World, req: ReqId) -> Option<Answer> {
    world.run_until(7 * SECOND, |world| world.answers.contains_key(&req));
    world.answers.get(&req).cloned()
}

/// Asserts that the nest that was asked to leave has left, and has handed over all its birds.
#[track_caller]
pub(crate) fn assert_left_with_all(world: &World, req: ReqId, seed: u64) {
    let left = world.answers.get(&req);
    assert!(
        matches!(left, Some(Answer::Left { left_behind }) if left_behind.is_empty()),
        "seed {seed}: {left:?}"
    );
}
