//! A nest that can dial the others, but can't be dialled by them.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Config, Member, Rebalancing, Via};

use crate::common::{SECOND, assert_left_with_all, flock, flock_on, frames, names};
use crate::seeds::seeded;

const BIRDS: usize = 30;

/// Starts a nest that these hosts can't dial, and waits until it is up.
fn add_undialable(world: &mut World, by: &[usize]) -> usize {
    let host = world.add_empty_host(0);
    by.iter().for_each(|&other| world.refuse_dials(other, host));
    world.boot(host);
    assert!(world.run_until(4 * SECOND, |world| world.is_up(host)), "its join doesn't wait");
    host
}

fn birds_on(world: &World, host: usize) -> usize {
    world.hosts_by_bird().values().filter(|at| at.contains(&host)).count()
}

fn member(world: &World, seen_by: usize, host: usize) -> Member {
    let view = world.nest(seen_by).expect("a nest").view();
    view.member(world.nest(host).expect("a nest").id()).expect("a member").clone()
}

/// The names of the nests that the nest on this host reports as undialable.
fn reported(world: &World, host: usize) -> Vec<String> {
    let nests = world.nest(host).expect("a nest").undialable_nests();
    nests.iter().map(|nest| nest.name.to_string()).collect()
}

#[track_caller]
fn assert_gets_no_bird(world: &mut World, hosts: &[usize], seed: u64) {
    let has_share = |world: &World| {
        hosts.iter().any(|&host| birds_on(world, host) > 0 || member(world, host, host).weight > 0)
    };
    assert!(!world.run_until(10 * SECOND, has_share), "seed {seed}");
}

#[track_caller]
fn assert_gets_birds(world: &mut World, host: usize, seed: u64) {
    assert!(world.run_until(5 * SECOND, |world| birds_on(world, host) > 0), "seed {seed}");
}

#[track_caller]
fn assert_heals(world: &mut World, seed: u64) {
    world.heal();
    world.run(3 * SECOND);
    world.run_until_converged(2 * SECOND);
    assert_eq!(world.broken(), None, "seed {seed}");
    assert!(world.running().into_iter().all(|host| reported(world, host).is_empty()));
}

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn a_nest_gets_no_bird_until_it_can_be_dialled_and_all_report_it(seed: u64) {
        let mut world = flock(seed, 2, &names(BIRDS));
        let joiner = add_undialable(&mut world, &[0, 1]);
        assert_gets_no_bird(&mut world, &[joiner], seed);
        for host in world.running() {
            assert_eq!(reported(&world, host), ["nest-2"], "seed {seed}");
        }
        world.heal();
        assert_gets_birds(&mut world, joiner, seed);
        assert_heals(&mut world, seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn a_nest_that_one_member_can_dial_gets_birds_and_calls_take_that_relay(seed: u64) {
        let mut world = flock(seed, 3, &names(BIRDS));
        let joiner = add_undialable(&mut world, &[0, 1]);
        assert_gets_birds(&mut world, joiner, seed);
        world.run(3 * SECOND);
        let relay = Via::Relay(member(&world, 2, 2).id);
        for host in [0, 1] {
            assert_eq!(member(&world, host, joiner).via, relay, "seed {seed}");
            assert!(reported(&world, host).is_empty(), "seed {seed}");
        }
        assert_heals(&mut world, seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn new_nests_that_only_dial_each_other_are_no_relays(seed: u64) {
        let mut world = flock(seed, 2, &names(BIRDS));
        let joiners = [(); 2].map(|()| world.add_empty_host(0));
        for joiner in joiners {
            (0..2).for_each(|host| world.refuse_dials(host, joiner));
            world.boot(joiner);
        }
        assert!(world.run_until(6 * SECOND, |world| world.up().len() == 4), "seed {seed}");
        assert_gets_no_bird(&mut world, &joiners, seed);
        assert_heals(&mut world, seed);
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn a_leaving_nest_hands_its_birds_to_undialable_nests_if_there_is_no_other(seed: u64) {
        for count in [1, 2] {
            let mut world = flock(seed, 1, &names(BIRDS));
            let joiners: Vec<_> = (0..count).map(|_| add_undialable(&mut world, &[0])).collect();
            assert_gets_no_bird(&mut world, &joiners, seed);
            let leave = world.leave(0);
            world.run(10 * SECOND);
            assert_left_with_all(&world, leave, seed);
            let birds: usize = joiners.iter().map(|&host| birds_on(&world, host)).sum();
            assert_eq!(birds, BIRDS, "seed {seed}");
            assert_heals(&mut world, seed);
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn an_undialable_nest_gets_the_birds_of_a_dead_nest_only_if_it_is_the_last(seed: u64) {
        let mut world = flock(seed, 2, &names(BIRDS));
        let joiner = add_undialable(&mut world, &[0, 1]);
        world.kill(0);
        assert_gets_no_bird(&mut world, &[joiner], seed);
        world.kill(1);
        let has_all = |world: &World| birds_on(world, joiner) == BIRDS;
        assert!(world.run_until(15 * SECOND, has_all), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn a_founder_that_nobody_can_dial_gives_its_birds_to_a_nest_that_it_can_dial(seed: u64) {
        // The first nest dials host 1, which is its seed but has no nest yet.
        let mut world = World::new(seed);
        let [founder, joiner] = [(); 2].map(|()| world.add_empty_host(0));
        world.refuse_dials(joiner, founder);
        world.boot(founder);
        assert!(world.run_until(5 * SECOND, |world| world.is_up(founder)));
        world.boot(joiner);
        world.run(10 * SECOND);
        assert_eq!(member(&world, joiner, joiner).weight, 1, "seed {seed}");
        assert_gets_no_bird(&mut world, &[founder], seed);
        assert_heals(&mut world, seed);
        assert_eq!(member(&world, joiner, founder).weight, 1, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn a_nest_that_waits_for_a_rebalance_also_waits_until_it_can_be_dialled(seed: u64) {
        let passive = Config { rebalancing: Rebalancing::Passive, ..Config::default() };
        let cooling = Config { cool_down: Duration::from_secs(1), ..Config::default() };
        for config in [passive, cooling] {
            let mut world = flock_on(World::with(seed, config), 2, &names(BIRDS));
            let joiner = add_undialable(&mut world, &[0, 1]);
            world.rebalance(0);
            assert_gets_no_bird(&mut world, &[joiner], seed);
            world.heal();
            assert_gets_birds(&mut world, joiner, seed);
            assert_heals(&mut world, seed);
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 3)]
    fn many_dials_that_succeed_at_last_change_the_card_once(seed: u64) {
        const JOINERS: u64 = 12;
        const ROSTER: u8 = 12;
        let mut world = flock(seed, 2, &[]);
        (0..JOINERS).for_each(|_| _ = add_undialable(&mut world, &[0]));
        world.run(10 * SECOND);
        let (before, _) = frames(&world, ROSTER);
        assert_heals(&mut world, seed);
        // Each other nest gets the card directly, and passes it on.
        let for_one_card = (JOINERS + 1) * (1 + Config::default().pass_cards_to as u64);
        let sent = frames(&world, ROSTER).0 - before;
        assert!((1..2 * for_one_card).contains(&sent), "seed {seed}: {sent} frames");
    }
);
