//! Scenarios in the simulator, each written by hand for one situation.

use std::time::Duration;

use flock_proto::sim::{CallEnd, World};
use flock_proto::{Answer, BirdName, Config};

use crate::common::{
    assert_left_with_all, await_records, flock, flock_on, frames, name, names, nests,
    none_runs_twice,
};
use crate::seeds::seeded;

const SEEDS: u64 = 20;

/// The number of seeds for tests in which a single nest joins or leaves. Only such tests can check
/// which birds move as a result: in random simulations, several membership changes overlap.
const MANY: u64 = 200;

fn call_all(world: &mut World, birds: &[BirdName], from: &[usize], seed: u64) {
    let mut calls = Vec::new();
    for &host in from {
        calls.extend(birds.iter().map(|name| world.call(host, name)));
    }
    world.run(Duration::from_secs(5));
    for call in calls {
        let end = world.ended.get(&call);
        assert!(matches!(end, Some(CallEnd::Answered(_))), "seed {seed}: {end:?}");
    }
}

seeded!(
    #[test]
    #[seeds(1..=MANY, few = 2)]
    fn i2_a_join_moves_birds_only_to_the_new_nest(seed: u64) {
        let birds = names(60);
        let mut world = flock(seed, 3, &birds);
        let before = world.hosts_by_bird();
        let newcomer = world.add_host();
        world.run(Duration::from_secs(10));
        assert_eq!(world.broken(), None, "seed {seed}");
        let after = world.hosts_by_bird();
        let moved: Vec<_> =
            after.iter().filter(|(name, at)| before.get(*name) != Some(*at)).collect();
        assert!(!moved.is_empty(), "seed {seed}");
        assert!(moved.iter().all(|(_, at)| **at == [newcomer]), "seed {seed}: {moved:?}");
    }
);

/// Lets a nest leave, and checks that it handed over all its birds.
fn leave_with_all(world: &mut World, host: usize, seed: u64) {
    let req = world.leave(host);
    world.run(Duration::from_secs(10));
    assert_left_with_all(world, req, seed);
}

seeded!(
    #[test]
    #[seeds(1..=MANY, few = 2)]
    fn i2_a_leave_moves_only_birds_of_the_leaving_nest(seed: u64) {
        let birds = names(60);
        let mut world = flock(seed, 4, &birds);
        let before = world.hosts_by_bird();
        leave_with_all(&mut world, 2, seed);
        assert_eq!(world.broken(), None, "seed {seed}");
        let after = world.hosts_by_bird();
        assert_eq!(after.len(), birds.len(), "seed {seed}");
        for (name, at) in &before {
            if *at != [2] {
                assert_eq!(after.get(name), Some(at), "seed {seed}: {name} moved without need");
            }
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=60, few = 2)]
    fn states_waiting_for_one_nest_delay_no_bird_that_moves_to_another(seed: u64) {
        let birds = names(90);
        // With a limit of one byte, a nest sends each peer only one bird's state at a time.
        let config = Config { depart_bytes: 1, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 4, &birds);
        call_all(&mut world, &birds, &[0], seed);
        leave_with_all(&mut world, 2, seed);
        assert_eq!(world.broken(), None, "seed {seed}");
        assert_eq!(world.hosts_by_bird().len(), birds.len(), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn two_nests_without_a_connection_use_a_third_as_relay(seed: u64) {
        let birds = names(40);
        let mut world = flock(seed, 3, &birds);
        let before = world.hosts_by_bird();
        world.cut_pair(0, 1);
        world.run(Duration::from_secs(10));
        call_all(&mut world, &birds, &[0, 1, 2], seed);
        world.run(Duration::from_secs(30));
        call_all(&mut world, &birds, &[0, 1, 2], seed);
        assert_eq!(world.hosts_by_bird(), before, "seed {seed}: a bird moved without need");
        let req = world.start(0, &name("born-behind-the-cut"));
        world.run(Duration::from_secs(3));
        let answer = world.answers.get(&req);
        assert!(
            matches!(answer, Some(Answer::Started { .. } | Answer::HatchFailed { .. })),
            "seed {seed}: {answer:?}"
        );
        world.heal();
        world.run(Duration::from_secs(10));
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn birds_of_a_killed_process_run_elsewhere_within_a_second(seed: u64) {
        let birds = names(60);
        let mut world = flock(seed, 3, &birds);
        let mut lost = world.hosts_by_bird();
        lost.retain(|_, at| *at == [1]);
        world.kill(1);
        let all_back = |w: &World| {
            let now = w.hosts_by_bird();
            lost.keys().all(|name| now.get(name).is_some_and(|at| at.len() == 1))
        };
        assert!(world.run_until(Duration::from_secs(1), all_back), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn all_names_of_a_gained_arc_are_checked_in_small_steps(seed: u64) {
        let birds = names(300);
        let config = Config { names_per_step: 3, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 3, &birds);
        world.kill(1);
        // The remaining nests take over the dead nest's birds in batches of three. There is no
        // pause between batches, so all birds must still be back quickly.
        let all_back = |w: &World| w.hosts_by_bird().len() == 300 && none_runs_twice(w);
        assert!(world.run_until(Duration::from_secs(2), all_back), "seed {seed}");
        world.add_host();
        world.run(Duration::from_secs(10));
        assert!(all_back(&world), "seed {seed}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_list_of_birds_may_span_several_frames(seed: u64) {
        const LISTING: u8 = 29;
        let birds = names(100);
        let config = Config { listed_at_once: 4, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 2, &birds);
        world.add_host();
        world.run(Duration::from_secs(10));
        let parts = frames(&world, LISTING).0;
        assert!(parts > 2, "seed {seed}: {parts} parts");
        let at_the_third = world.hosts_by_bird().values().filter(|at| **at == [2]).count();
        assert!(at_the_third > 20, "seed {seed}: {at_the_third}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn one_of_two_nests_replaces_the_other_when_it_is_killed(seed: u64) {
        let birds = names(30);
        let mut world = flock(seed, 2, &birds);
        world.kill(1);
        let all_here = |w: &World| {
            w.hosts_by_bird().values().all(|at| *at == [0]) && w.hosts_by_bird().len() == 30
        };
        assert!(world.run_until(Duration::from_secs(3), all_here), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn twenty_restarts_under_one_name_leave_one_member(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        for _ in 0..20 {
            world.kill(1);
            world.run(Duration::from_millis(30));
            world.boot(1);
            world.run(Duration::from_millis(400));
        }
        world.run(Duration::from_secs(10));
        for host in world.running() {
            let members = world.nest(host).map(|nest| nest.view().members().len());
            assert_eq!(members, Some(3), "seed {seed}");
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=10, few = 2)]
    fn an_isolated_nest_finds_the_others_again_after_a_long_cut(seed: u64) {
        let birds = names(20);
        let mut world = flock(seed, 3, &birds);
        await_records(&mut world, birds.len());
        world.cut(&[2], &[0, 1]);
        world.run(Duration::from_secs(60));
        let twice = world.hosts_by_bird().values().filter(|at| at.len() == 2).count();
        assert_eq!(twice, 20, "seed {seed}");
        world.heal();
        assert!(world.run_until(Duration::from_secs(12), none_runs_twice), "seed {seed}");
        world.run(Duration::from_secs(3));
        call_all(&mut world, &birds, &[0, 1, 2], seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn after_a_conflict_one_record_remains_in_every_registry(seed: u64) {
        let birds = names(20);
        let mut world = flock(seed, 4, &[]);
        world.cut(&[0, 1], &[2, 3]);
        world.run(Duration::from_secs(15));
        for (n, name) in birds.iter().enumerate() {
            world.start(n % 2, name);
            world.start(2 + n % 2, name);
        }
        world.run(Duration::from_secs(10));
        let records =
            |w: &World| nests(w).map(|nest| (nest.count(), nest.records())).collect::<Vec<_>>();
        let count = |host| world.nest(host).map_or(0, |nest| nest.count());
        // The bounds are loose, because the simulator makes some new birds fail to hatch.
        assert!(count(0) > 10 && count(2) > 10, "seed {seed}");
        world.heal();
        let met = |w: &World| records(w).iter().any(|(names, all)| all > names);
        assert!(
            world.run_until(Duration::from_secs(20), met),
            "seed {seed}: the records never met"
        );
        world.run(Duration::from_secs(10));
        let left = records(&world);
        let all = left.first().is_some_and(|(names, _)| left == [(*names, *names); 4]);
        assert!(all, "seed {seed}: names and records {left:?}");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = |seed| {
        let mut world = flock(seed, 3, &names(10));
        world.kill(0);
        world.run(Duration::from_secs(10));
        (world.elapsed(), world.hosts_by_bird(), world.events.clone(), world.answers.len())
    };
    assert_eq!(run(7), run(7));
}

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_clock_an_hour_ahead_does_no_harm(seed: u64) {
        let birds = names(20);
        let mut world = flock(seed, 2, &birds);
        let late = world.add_host_with_skew(3_600_000_000);
        world.run(Duration::from_secs(10));
        call_all(&mut world, &birds, &[0, 1, late], seed);
        let name = name("new");
        for step in 0..3 {
            let req = if step == 1 { world.stop(0, &name) } else { world.start(late, &name) };
            world.run(Duration::from_secs(6));
            assert!(world.answers.contains_key(&req), "seed {seed}");
        }
        // The birds' next nests must exceed the fencing tokens from this clock.
        world.leave(late);
        world.run(Duration::from_secs(10));
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_nest_frozen_for_five_seconds_refutes_the_suspicion_and_keeps_its_birds(seed: u64) {
        let birds = names(40);
        let mut world = flock(seed, 3, &birds);
        let before = world.hosts_by_bird();
        let id = world.nest(2).expect("the host runs a nest").id();
        let suspects = |w: &World, by| {
            w.nest(by).is_some_and(|nest| nest.suspects().iter().any(|(who, _)| *who == id))
        };
        world.freeze_hard(2, Duration::from_secs(5));
        let by_both = |w: &World| suspects(w, 0) && suspects(w, 1);
        assert!(world.run_until(Duration::from_secs(3), by_both), "seed {seed}: not suspected");
        let gone = |w: &World| {
            [0, 1].iter().any(|&by| w.nest(by).is_none_or(|n| !n.alive().contains(&id)))
        };
        assert!(!world.run_until(Duration::from_secs(10), gone), "seed {seed}: declared dead");
        assert!(!suspects(&world, 0) && !suspects(&world, 1), "seed {seed}: still suspected");
        call_all(&mut world, &birds, &[0, 1, 2], seed);
        assert_eq!(world.hosts_by_bird(), before, "seed {seed}: a bird moved without need");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    /// A firewall that has forgotten a connection drops its packets without telling either end.
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_half_open_control_link_is_replaced(seed: u64) {
        let birds = names(20);
        let mut world = flock(seed, 2, &birds);
        world.deafen(0, 1);
        world.run(Duration::from_secs(5));
        // Test the link by starting a bird. The request succeeds only after a second nest has
        // stored the bird's record, and this flock has just two nests.
        let late = names(21).split_off(20);
        let started = (0..5).any(|_| {
            let req = world.start(0, &late[0]);
            world.run(Duration::from_secs(1));
            matches!(world.answers.get(&req), Some(Answer::Started { .. }))
        });
        assert!(started, "seed {seed}");
        call_all(&mut world, &birds, &[0, 1], seed);
        assert_eq!(world.broken(), None, "seed {seed}");
    }
);

seeded!(
    /// In a large flock, a silent link takes longer to notice than a request may take. Seed 23 also
    /// loses the registry operations that a response depends on.
    #[test]
    #[seeds([23, 1, 2, 3], few = 1)]
    fn requests_go_round_a_link_that_drops_frames_silently(seed: u64) {
        let birds = names(60);
        let retry_every = Config::default().retry_every;
        // A simulated bird ends within 20 ms, and each frame takes up to 2.1 ms.
        let work = Duration::from_millis(100);
        // Nest 0's links to half of its peers drop frames. Both halves are tested, so any fixed
        // choice of relay fails in one case.
        for half in [1..10, 10..20] {
            // The first retry reaches the owner through the peer that nest 0 heard last. The answer
            // may get lost, but the owner answers the second retry at once, through the same relay.
            let elsewhere_within = 2 * retry_every + work;
            // As the owner, nest 0 needs the acknowledgement of one peer. It asks them in turn, one
            // in each half of `retry_every`, and all silent ones may come first.
            let here_within = half.len() as u32 * retry_every / 2 + work;

            let mut world = flock(seed, 20, &birds);
            let homes = world.hosts_by_bird();
            half.for_each(|other| world.deafen(0, other));
            let stops: Vec<_> = birds.iter().map(|name| (name, world.stop(0, name))).collect();
            let asked_at = world.elapsed();
            for (is_here, within) in [(false, elsewhere_within), (true, here_within)] {
                world.run(asked_at + within - world.elapsed());
                for (name, req) in stops.iter().filter(|stop| (homes[stop.0] == [0]) == is_here) {
                    let answer = world.answers.get(req);
                    assert_eq!(answer, Some(&Answer::Stopped), "{name} on {:?}", homes[*name]);
                }
            }
        }
    }
);
