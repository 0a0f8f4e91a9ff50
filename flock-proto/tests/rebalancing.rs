//! When new nests take over birds, and how many birds move at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName, Config, Member, NestName, Rebalancing, WhatIf};

use crate::common::{assert_left_with_all, flock_on, moved, names, none_runs_twice};
use crate::seeds::seeded;

const SEEDS: u64 = 20;

fn passive(seed: u64) -> World {
    World::with(seed, Config { rebalancing: Rebalancing::Passive, ..Config::default() })
}

fn paced(seed: u64, config: Config) -> World {
    World::with(seed, Config { moves_at_once: 2, ..config })
}

fn member(world: &World, seen_by: usize, host: usize) -> Member {
    let view = world.nest(seen_by).expect("the host runs a nest").view();
    let id = world.nest(host).expect("the host runs a nest").id();
    view.member(id).expect("the nest is a member").clone()
}

fn waits(world: &World, host: usize) -> bool {
    world.running().into_iter().all(|other| member(world, other, host).due > 0)
}

fn has_share(world: &World, host: usize) -> bool {
    world.running().into_iter().all(|other| member(world, other, host).weight > 0)
}

/// Waits until no bird moves any more. Returns the host on which each bird runs.
fn homes(world: &mut World, seed: u64) -> BTreeMap<BirdName, usize> {
    world.run_until_converged(Duration::from_secs(2));
    assert_eq!(world.broken(), None, "seed {seed}");
    world.hosts_by_bird().into_iter().map(|(name, at)| (name, at[0])).collect()
}

/// Forecasts the moves that a change would cause: the number of birds for each pair of hosts (from,
/// to).
fn plan(world: &World, host: usize, what: &WhatIf) -> BTreeMap<(usize, usize), usize> {
    let nest = world.nest(host).expect("the host runs a nest");
    let mut forecast = nest.forecast(what).expect("a possible change");
    while !nest.count_moves(&mut forecast, 7).expect("the view doesn't change") {}
    let number = |name: &NestName| name.as_str()[5..].parse().expect("nest-N");
    let moves = forecast.plan().moves;
    moves.iter().map(|m| ((number(&m.from), number(&m.to)), m.birds)).collect()
}

fn difference(
    before: &BTreeMap<BirdName, usize>,
    after: &BTreeMap<BirdName, usize>,
) -> BTreeMap<(usize, usize), usize> {
    let mut moved = BTreeMap::new();
    for (name, from) in before.iter().filter(|(name, from)| after[*name] != **from) {
        *moved.entry((*from, after[name])).or_default() += 1;
    }
    moved
}

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_passive_join_moves_no_bird_and_a_rebalance_moves_as_many_as_forecast(seed: u64) {
        let birds = names(60);
        let mut world = flock_on(passive(seed), 3, &birds);
        let before = homes(&mut world, seed);
        let (a, b) = (world.add_host(), world.add_host());
        assert_eq!(homes(&mut world, seed), before, "seed {seed}");
        assert!(waits(&world, a) && waits(&world, b), "seed {seed}");
        assert_eq!(moved(&world), 0, "seed {seed}");
        let planned = plan(&world, b, &WhatIf::Rebalance);
        let req = world.rebalance(1);
        let answer = world.answers.get(&req);
        assert!(matches!(answer, Some(Answer::Rebalancing { waiting }) if waiting.len() == 2));
        let after = homes(&mut world, seed);
        assert!(has_share(&world, a) && has_share(&world, b), "seed {seed}");
        assert_eq!(difference(&before, &after), planned, "seed {seed}");
        let all: usize = planned.values().sum();
        assert_eq!(moved(&world), all as u64, "seed {seed}: no bird moved twice");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn waiting_nests_take_their_shares_when_a_nest_with_a_share_goes(seed: u64) {
        let birds = names(40);
        for dies in [true, false] {
            let mut world = flock_on(passive(seed), 3, &birds);
            let joiner = world.add_host();
            let before = homes(&mut world, seed);
            let name = NestName::new("nest-1").expect("a valid name");
            let planned = plan(&world, 0, &WhatIf::Leave(name));
            if dies {
                world.kill(1);
            } else {
                world.leave(1);
            }
            let after = homes(&mut world, seed);
            assert!(has_share(&world, joiner), "seed {seed}");
            assert_eq!(difference(&before, &after), planned, "seed {seed}");
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_waiting_nest_takes_no_share_when_another_waiting_nest_goes(seed: u64) {
        let birds = names(40);
        let mut world = flock_on(passive(seed), 2, &birds);
        let (a, b) = (world.add_host(), world.add_host());
        let before = homes(&mut world, seed);
        world.kill(a);
        assert_eq!(homes(&mut world, seed), before, "seed {seed}");
        assert!(waits(&world, b), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn the_last_nest_with_a_share_hands_its_birds_to_waiting_nests(seed: u64) {
        let birds = names(40);
        let mut world = flock_on(passive(seed), 1, &birds);
        let (a, b) = (world.add_host(), world.add_host());
        homes(&mut world, seed);
        let req = world.leave(0);
        assert_eq!(homes(&mut world, seed).len(), 40, "seed {seed}");
        assert_left_with_all(&world, req, seed);
        assert!(has_share(&world, a) && has_share(&world, b), "seed {seed}");
        assert_eq!(moved(&world), 40, "seed {seed}: each bird moved once");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn without_birds_no_nest_waits_for_its_share(seed: u64) {
        let world = flock_on(passive(seed), 4, &[]);
        assert!((0..4).all(|host| has_share(&world, host)), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_rebalance_request_reaches_a_nest_behind_a_relay_though_its_sender_leaves(seed: u64) {
        let birds = names(30);
        for leaves in [false, true] {
            let mut world = flock_on(passive(seed), 3, &birds);
            let joiner = world.add_host();
            homes(&mut world, seed);
            world.firewall_pair(0, joiner);
            world.run(Duration::from_secs(5));
            assert!(waits(&world, joiner), "seed {seed}");
            world.rebalance(0);
            if leaves {
                world.leave(0);
            }
            let took = |w: &World| has_share(w, joiner);
            assert!(world.run_until(Duration::from_secs(5), took), "seed {seed}");
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn nests_that_take_their_shares_together_change_the_ring_once_or_twice(seed: u64) {
        let birds = names(30);
        let mut world = flock_on(passive(seed), 2, &birds);
        let joiners: Vec<usize> = (0..6).map(|_| world.add_host()).collect();
        homes(&mut world, seed);
        world.rebalance(0);
        let mut rings = vec![world.nest(0).expect("the host runs a nest").view().fingerprint()];
        for _ in 0..3_000 {
            world.run(Duration::from_millis(1));
            let ring = world.nest(0).expect("the host runs a nest").view().fingerprint();
            if rings.last() != Some(&ring) {
                rings.push(ring);
            }
        }
        assert!(joiners.iter().all(|host| has_share(&world, *host)), "seed {seed}");
        assert!(rings.len() <= 3, "seed {seed}: {} rings", rings.len());
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_cool_down_lets_nests_that_join_one_by_one_take_their_shares_together(seed: u64) {
        const COOL: Duration = Duration::from_secs(5);
        let birds = names(30);
        let config = Config { cool_down: COOL, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 2, &birds);
        let weights = |w: &World| {
            let view = w.nest(0).expect("the host runs a nest").view();
            view.members().iter().map(|m| view.ring().weight(m.id)).sum::<u32>()
        };
        let mut rings = vec![(world.elapsed(), weights(&world))];
        for tick in 0..20_000 {
            if tick % 1_000 == 0 && tick < 6_000 {
                world.add_host();
            }
            world.run(Duration::from_millis(1));
            if rings.last().is_some_and(|(_, last)| *last != weights(&world)) {
                rings.push((world.elapsed(), weights(&world)));
            }
        }
        assert_eq!(weights(&world), 8, "seed {seed}");
        // A nest learns of a ring change one round trip late, so two changes can be slightly less
        // than `COOL` apart. Therefore only require a gap of `COOL / 2`.
        let rushed = rings.windows(2).skip(1).find(|w| w[1].0 - w[0].0 < COOL / 2);
        assert_eq!(rushed, None, "seed {seed}: {rings:?}");
        assert!(rings.len() <= 4, "seed {seed}: {rings:?}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn moves_keep_to_the_rate_limit_and_waiting_birds_answer_calls(seed: u64) {
        let birds = names(60);
        let config = Config { moves_per_second: Some(5), ..Config::default() };
        let mut world = flock_on(paced(seed, config), 1, &birds);
        let joiner = world.add_host();
        let (mut departed, mut most) = (Vec::new(), 0);
        let mut calls = Vec::new();
        for tick in 0..12_000_u32 {
            world.run(Duration::from_millis(1));
            let before = departed.last().copied().unwrap_or(0);
            departed.push(moved(&world).max(before));
            most = most.max(world.nest(0).expect("the host runs a nest").sizes()["departing"]);
            if tick % 500 == 0 {
                calls.extend(birds.iter().map(|name| world.call(joiner, name)));
            }
        }
        assert!(most <= 2, "seed {seed}: {most} birds moved at a time");
        let fastest = (1_000..departed.len()).map(|at| departed[at] - departed[at - 1_000]).max();
        // The limit is 5 departures per second, but this test counts arrivals. So allow 2 more, for
        // birds that departed in the previous second.
        assert!(fastest <= Some(5 + 2), "seed {seed}: {fastest:?} moves in a second");
        assert!(moved(&world) > 20, "seed {seed}: {}", moved(&world));
        world.run(Duration::from_secs(5));
        for call in calls {
            let end = world.ended.get(&call);
            let answered = matches!(end, Some(flock_proto::sim::CallEnd::Answered(_)));
            assert!(answered, "seed {seed}: {end:?}");
        }
        assert_eq!(homes(&mut world, seed).len(), 60, "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn the_number_of_moving_birds_is_limited_even_if_waiting_birds_end(seed: u64) {
        let birds = names(60);
        let mut world = flock_on(paced(seed, Config::default()), 1, &birds);
        world.add_host();
        let mut most = 0;
        for tick in 0..2_000 {
            world.run(Duration::from_millis(1));
            most = most.max(world.nest(0).expect("the host runs a nest").sizes()["departing"]);
            if tick % 20 == 0 && tick < 800 {
                world.end_some_bird(0);
            }
        }
        assert_eq!(most, 2, "seed {seed}");
        assert!(!homes(&mut world, seed).is_empty(), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn the_rate_limit_delays_neither_a_leave_nor_a_heal(seed: u64) {
        let birds = names(60);
        let config = Config { moves_per_second: Some(1), ..Config::default() };
        let mut world = flock_on(paced(seed, config), 2, &birds);
        world.leave(0);
        let gone = |w: &World| w.nest(0).is_none();
        assert!(world.run_until(Duration::from_secs(5), gone), "seed {seed}");
        assert_eq!(homes(&mut world, seed).len(), 60, "seed {seed}");
        let config = Config { moves_per_second: Some(1), ..Config::default() };
        let mut world = flock_on(paced(seed, config), 2, &birds);
        world.cut(&[0], &[1]);
        world.run(Duration::from_secs(12));
        world.heal();
        let single = |w: &World| w.hosts_by_bird().len() == 60 && none_runs_twice(w);
        assert!(world.run_until(Duration::from_secs(10), single), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn the_rate_limit_holds_again_for_the_first_join_after_a_heal(seed: u64) {
        let birds = names(60);
        let config = Config { moves_per_second: Some(1), ..Config::default() };
        let mut world = flock_on(paced(seed, config), 2, &birds);
        world.cut(&[0], &[1]);
        world.run(Duration::from_secs(12));
        world.heal();
        world.run(Duration::from_secs(12));
        assert_eq!(homes(&mut world, seed).len(), 60, "seed {seed}");
        let before = moved(&world);
        world.add_host();
        world.run(Duration::from_secs(3));
        // Each of the two old nests may send one bird at once, and one more in each second.
        let moved = moved(&world) - before;
        assert!((1..=8).contains(&moved), "seed {seed}: {moved} birds moved in 3 s");
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_nest_of_weight_0_stays_in_the_flock_without_birds(seed: u64) {
        let birds = names(40);
        let mut world = flock_on(World::new(seed), 3, &birds);
        let before = homes(&mut world, seed);
        for weight in [0, 2] {
            let nest = NestName::new("nest-1").expect("a valid name");
            let planned = plan(&world, 2, &WhatIf::Weigh { nest, weight });
            let was = homes(&mut world, seed);
            world.weigh(1, weight);
            let after = homes(&mut world, seed);
            assert!(!planned.is_empty());
            assert_eq!(difference(&was, &after), planned, "seed {seed}");
            let there = after.values().any(|at| *at == 1);
            assert_eq!((there, world.is_up(1)), (weight > 0, true), "seed {seed}");
        }
        assert_eq!(before.len(), homes(&mut world, seed).len());
    }
);
