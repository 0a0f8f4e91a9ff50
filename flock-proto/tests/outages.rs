//! Birds that can't hatch for a while, for example because a database is down.

use std::time::Duration;

use crate::common::{flock, names};
use crate::seeds::seeded;

const BIRDS: usize = 40;

/// Kills one nest and makes another leave during a database outage. So some birds change owners a
/// second time while they still wait to hatch. Returns how many birds run after the outage, and
/// whether an invariant broke.
fn outage(seed: u64) -> (usize, bool) {
    let mut world = flock(seed, 4, &names(BIRDS));
    world.take_store_away(Duration::from_secs(20));
    world.kill(3);
    world.run(Duration::from_secs(8));
    world.leave(2);
    world.run(Duration::from_secs(25));
    (world.hosts_by_bird().len(), world.broken().is_some())
}

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn an_unavailable_database_costs_no_bird(seed: u64) {
        assert_eq!(outage(seed), (BIRDS, false), "seed {seed}");
    }
);
