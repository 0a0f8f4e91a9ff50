//! The search for a scenario that shows a planted bug.

use flock_actix::turmoil::Bug;
use flock_simulator::{PlantedBug, ScenarioResult};

/// How many seeds are tried when a change to the scenarios has made the pinned seed useless.
const FURTHER_SEEDS: u64 = 40;

/// The first seed, from the pinned one on, whose scenario violates the bug's invariant. It is
/// printed, so that it can be pinned again.
pub(crate) fn first_that_shows<T>(
    planted: &PlantedBug,
    run: fn(u64, Option<Bug>) -> ScenarioResult<T>,
) -> (u64, ScenarioResult<T>) {
    let found = (planted.seed..planted.seed + FURTHER_SEEDS).find_map(|seed| {
        let result = run(seed, Some(planted.bug));
        (result.broken.as_ref()?.invariant == planted.invariant).then_some((seed, result))
    });
    let (seed, result) = found.unwrap_or_else(|| panic!("no scenario shows {planted:?}"));
    println!("seed {seed} shows {:?}: {:?}", planted.bug, result.broken);
    (seed, result)
}
