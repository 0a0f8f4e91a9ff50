//! Nests garbage-collect the incarnations of dead nests, without losing any bird.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName, Config, RegistryConfig, ReqId};

use crate::common::{ROSTER, assert_left_with_all, flock_on, frames, names, nests};
use crate::seeds::seeded;

const AFTER: Duration = Duration::from_secs(12);

fn world(seed: u64, hosts: usize) -> World {
    flock_on(World::with(seed, Config { retire_after: AFTER, ..Config::default() }), hosts, &[])
}

/// Starts birds. The simulator makes some new birds fail to hatch, so this retries until all have
/// started.
fn start_all(world: &mut World, host: usize, birds: &[BirdName]) {
    let mut left = birds.to_vec();
    while !left.is_empty() {
        let reqs = world.start_many(host, &left);
        world.run(Duration::from_secs(1));
        let failed = |(_, req): &(BirdName, ReqId)| {
            !matches!(world.answers.get(req), Some(Answer::Started { .. }))
        };
        left = left.into_iter().zip(reqs).filter(failed).map(|(name, _)| name).collect();
    }
}

fn incarnations(world: &World) -> Vec<usize> {
    nests(world).map(flock_proto::Nest::incarnations).collect()
}

/// Runs the simulation until each registry mentions at most `most` nest incarnations.
fn run_until_few(world: &mut World, most: usize, seed: u64) {
    for _ in 0..120 {
        if incarnations(world).into_iter().all(|count| count <= most) {
            return;
        }
        world.run(Duration::from_secs(1));
    }
    panic!("seed {seed}: the registries still name {:?} incarnations", incarnations(world));
}

seeded!(
    #[test]
    #[ignore = "long: many restarts"]
    #[seeds(1..=5)]
    fn version_vectors_stay_small_however_often_nests_restart(seed: u64) {
        let birds = names(60);
        let mut world = world(seed, 3);
        start_all(&mut world, 0, &birds);
        world.run(Duration::from_secs(2));
        // Restart all nests one after the other, ten times.
        for turn in 0..30 {
            let host = turn % 3;
            let req = world.leave(host);
            world.run(Duration::from_secs(3));
            assert_left_with_all(&world, req, seed);
            world.boot(host);
            world.run(Duration::from_secs(2));
        }
        run_until_few(&mut world, 3, seed);
        assert_eq!(world.hosts_by_bird().len(), birds.len(), "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_dead_nest_is_forgotten_but_its_birds_are_not(seed: u64) {
        let birds = names(60);
        let mut world = world(seed, 4);
        start_all(&mut world, 0, &birds);
        world.run(Duration::from_secs(2));
        world.kill(3);
        world.run(AFTER / 2);
        assert!(incarnations(&world).contains(&4), "seed {seed}: the nest may still come back");
        run_until_few(&mut world, 3, seed);
        assert_eq!(world.hosts_by_bird().len(), birds.len(), "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn only_the_most_recent_lost_nests_are_remembered(seed: u64) {
        let config = Config { retire_after: AFTER, lost_nests: 2, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 10, &[]);
        for host in 4..7 {
            world.leave(host);
        }
        (7..10).for_each(|host| world.kill(host));
        let known_nests = |world: &World| -> Vec<usize> {
            nests(world).map(flock_proto::Nest::known_nests).collect()
        };
        world.run(AFTER - Duration::from_secs(4));
        assert_eq!(known_nests(&world), [10; 4], "seed {seed}: the nests may still come back");
        // Nest 3 is frozen while the others garbage-collect the dead nests. Afterwards it gossips
        // the dead nests' stale metadata to them.
        world.freeze_long(3, Duration::from_secs(9));
        run_until_few(&mut world, 4, seed);
        world.run(Duration::from_secs(20));
        assert_eq!(known_nests(&world), [6; 4], "seed {seed}");
        // All nests have the same member metadata by now, so they should stop gossiping it.
        let before = frames(&world, ROSTER).0;
        world.run(Duration::from_secs(20));
        assert_eq!(frames(&world, ROSTER).0, before, "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn a_live_nest_that_a_user_declared_dead_rejoins(seed: u64) {
        let birds = names(30);
        let mut world = world(seed, 3);
        start_all(&mut world, 0, &birds);
        world.run(Duration::from_secs(2));
        world.cut(&[2], &[0, 1]);
        // Nest 2's metadata lists the peers that it has no link to. So it updates its metadata
        // several times during the partition.
        world.run(Duration::from_secs(7));
        let req = world.forget(0, 2);
        assert_eq!(world.answers.get(&req), Some(&Answer::Forgotten), "seed {seed}");
        world.run(Duration::from_millis(seed % 21 * 20));
        world.heal();
        let renewed = |world: &World| world.events.contains_key("renewed");
        assert!(world.run_until(Duration::from_secs(20), renewed), "seed {seed}");
        world.run(Duration::from_secs(10));
        assert_eq!(world.up().len(), 3, "seed {seed}");
        assert_eq!(world.hosts_by_bird().len(), birds.len(), "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=10, few = 2)]
    fn birds_started_on_both_sides_survive_a_partition_longer_than_retire_after(seed: u64) {
        let (before, left, right) = (names(90), 60..75, 75..90);
        let mut world = world(seed, 5);
        start_all(&mut world, 0, &before[..60]);
        world.run(Duration::from_secs(2));
        world.cut(&[0, 1], &[2, 3, 4]);
        world.run(Duration::from_secs(8));
        start_all(&mut world, 1, &before[left.clone()]);
        start_all(&mut world, 3, &before[right.clone()]);
        world.run(3 * AFTER);
        let here = |world: &World, host: usize| world.nest(host).map(flock_proto::Nest::count);
        assert_eq!((here(&world, 0), here(&world, 4)), (Some(75), Some(75)), "seed {seed}");
        assert_eq!(world.nest(0).map(flock_proto::Nest::incarnations), Some(2), "seed {seed}");
        world.heal();
        world.run(Duration::from_secs(20));
        assert_eq!(world.events.get("stopped"), None, "seed {seed}: nobody has stopped a bird");
        assert!(world.events.get("renewed").is_some_and(|&count| count > 0), "seed {seed}");
        for host in 0..5 {
            assert_eq!(here(&world, host), Some(90), "seed {seed}: host {host}");
        }
        run_until_few(&mut world, 5, seed);
        let hosts_by_bird = world.hosts_by_bird();
        assert_eq!(hosts_by_bird.len(), 90, "seed {seed}");
        assert!(hosts_by_bird.values().all(|at| at.len() == 1), "seed {seed}: {hosts_by_bird:?}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=24, few = 2)]
    fn no_bird_is_lost_if_a_new_nest_meets_both_sides_after_they_have_retired_each_other(
        seed: u64,
    ) {
        meet_both_sides(seed, 4096);
    }
);

seeded!(
    /// With a short log, nests compare their registries instead of exchanging operations.
    #[test]
    #[seeds(251..=260, few = 2)]
    fn no_bird_is_lost_if_a_new_nest_compares_registries_with_both_sides(seed: u64) {
        meet_both_sides(seed, 8);
    }
);

/// A new nest meets the sides of a partition, which have retired each other.
fn meet_both_sides(seed: u64, log_len: usize) {
    let birds = names(20);
    let registry = RegistryConfig { log_len, ..RegistryConfig::default() };
    let config = Config { retire_after: AFTER, registry, ..Config::default() };
    let mut world = flock_on(World::with(seed, config), 3, &[]);
    start_all(&mut world, 0, &birds);
    world.run(Duration::from_secs(2));
    // The sides get to different steps of retiring each other.
    world.cut(&[0], &[1, 2]);
    world.run(AFTER - Duration::from_secs(seed % 4));
    world.cut(&[1], &[2]);
    world.run(AFTER);
    world.set_seeds(vec![2]);
    world.add_host();
    world.run(Duration::from_secs(1));
    world.heal();
    world.run(Duration::from_secs(20));
    assert!(nests(&world).all(|nest| nest.count() == 20), "seed {seed}");
    // This includes that no instance was ended as stopped.
    assert_eq!(world.broken(), None, "seed {seed}");
}
