//! Rare situations that random simulations seldom reach.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName};

use crate::common::{assert_left_with_all, flock, names, nests};
use crate::seeds::seeded;

/// Lists the birds that don't run where they should: on the owner of their name, and only there.
/// Each entry has the bird's name, the owner's host, and the hosts on which the bird runs.
fn misplaced(world: &World) -> Vec<(BirdName, Option<usize>, Vec<usize>)> {
    let hosts_by_bird = world.hosts_by_bird();
    let Some(nest) = nests(world).next() else {
        return Vec::new();
    };
    let host_of =
        |id| world.running().into_iter().find(|h| world.nest(*h).is_some_and(|n| n.id() == id));
    let place = |info: flock_proto::BirdInfo| {
        let owner = info.owner.and_then(host_of);
        let at = hosts_by_bird.get(&info.name).cloned().unwrap_or_default();
        (info.name, owner, at)
    };
    let all = nest.page(None, usize::MAX).into_iter().map(place);
    all.filter(|(_, owner, at)| at.as_slice() != owner.as_slice()).collect()
}

seeded!(
    #[test]
    #[seeds(1..=10, few = 2)]
    fn a_bird_grounded_on_one_side_of_a_partition_continues_if_it_runs_on_the_other(seed: u64) {
        let birds = names(30);
        let mut world = flock(seed, 3, &birds);
        world.cut(&[0], &[1, 2]);
        world.run(Duration::from_secs(10));
        while world.crash_some_bird(0).is_some() {
            world.run(Duration::from_millis(20));
        }
        let grounded = |world: &World, host: usize| {
            let all = world.nest(host).map(|nest| nest.page(None, usize::MAX)).unwrap_or_default();
            all.iter().filter(|bird| bird.grounded.is_some()).count()
        };
        assert_eq!((grounded(&world, 0), grounded(&world, 1)), (birds.len(), 0), "seed {seed}");
        world.heal();
        world.run(Duration::from_secs(20));
        assert_eq!((grounded(&world, 0), grounded(&world, 1)), (0, 0), "seed {seed}");
        assert_eq!(misplaced(&world), [], "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn a_hand_over_completes_though_a_relay_loses_frames(seed: u64) {
        let birds = names(60);
        let mut world = flock(seed, 2, &birds);
        world.cut_pair(0, 2);
        let newcomer = world.add_host();
        for i in 0..80 {
            world.run(Duration::from_millis(50));
            let end = if i % 2 == 0 { 0 } else { newcomer };
            world.break_link(1, end);
        }
        world.run(Duration::from_secs(20));
        assert_eq!(world.up().len(), 3, "seed {seed}");
        assert_eq!(misplaced(&world), [], "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn the_last_nest_leaves_only_after_a_joining_nest_has_taken_over(seed: u64) {
        let birds = names(30);
        let mut world = flock(seed, 1, &birds);
        let newcomer = world.add_host();
        // Wait until the old nest has the new nest in its view. The new nest isn't up yet.
        assert!(world.run_until(Duration::from_secs(1), |w| {
            w.nest(0).is_some_and(|nest| nest.view().members().len() == 2)
        }));
        world.run(Duration::from_micros(seed % 21 * 200));
        let req = world.leave(0);
        world.run(Duration::from_secs(10));
        assert_left_with_all(&world, req, seed);
        assert_eq!(world.hosts_by_bird().len(), birds.len(), "seed {seed}: {:?}", world.up());
        assert!(world.hosts_by_bird().values().all(|at| *at == [newcomer]), "seed {seed}");
        assert!(world.events.contains_key("moved"), "seed {seed}: nothing was handed over");
    }
);

seeded!(
    #[test]
    #[seeds(1..=40, few = 2)]
    fn a_start_is_answered_though_the_second_holder_of_its_record_dies(seed: u64) {
        let mut world = flock(seed, 2, &[]);
        let mut reqs = Vec::new();
        for name in names(20) {
            reqs.push(world.start(0, &name));
        }
        world.run(Duration::from_micros(seed % 41 * 500));
        world.kill(1);
        world.run(Duration::from_secs(8));
        for req in reqs {
            let answer = world.answers.get(&req);
            assert!(
                matches!(answer, Some(Answer::Started { .. } | Answer::HatchFailed { .. })),
                "seed {seed}: {answer:?}"
            );
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_nest_leaves_quickly_though_others_keep_writing(seed: u64) {
        let mut world = flock(seed, 4, &names(20));
        let req = world.leave(3);
        let mut waited = 0;
        let many = names(20_000);
        for name in &many[20..] {
            if world.answers.contains_key(&req) {
                break;
            }
            world.start((waited % 3) as usize, name);
            world.run(Duration::from_millis(2));
            waited += 1;
        }
        assert!(waited < 400, "seed {seed}: the leave took {waited} writes");
    }
);
