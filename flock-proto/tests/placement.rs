//! Tests how evenly the ring spreads birds, and what happens when the placement rule changes or a
//! deploy changes which nests can run a bird.

use std::collections::BTreeMap;

use flock_proto::sim::{Build, CallEnd, World};
use flock_proto::{NestId, NestName, Ring, hash64};

use crate::common::{SECOND, flock_on, frames, names};

fn ring(prefix: &str, nests: impl IntoIterator<Item = u64>) -> Ring {
    let name = |n| (NestId(n), NestName::new(&format!("{prefix}-{n}")).expect("a name"));
    let nests: Vec<_> = nests.into_iter().map(name).collect();
    Ring::new(nests.iter().map(|(id, name)| (*id, name, 1)))
}

fn hashes(count: u32) -> Vec<u64> {
    (0..count).map(|n| hash64(&format!("user-{n}"))).collect()
}

#[test]
fn shares_are_even_and_a_join_moves_only_the_new_share() {
    let hashes = hashes(100_000);
    for (nests, limit) in [(3, 1.03), (10, 1.06)] {
        let (mut worst_load, mut worst_moves) = (0.0_f64, 0.0_f64);
        for prefix in ["nest", "pod", "web", "node", "app", "worker", "eu", "api", "host", "n"] {
            let (before, after) = (ring(prefix, 1..=nests), ring(prefix, 1..=nests + 1));
            let (mut loads, mut moves) = (BTreeMap::<_, u64>::new(), 0);
            for &hash in &hashes {
                *loads.entry(before.owner(hash)).or_default() += 1;
                if before.owner(hash) != after.owner(hash) {
                    assert_eq!(after.owner(hash), Some(NestId(nests + 1)));
                    moves += 1;
                }
            }
            worst_load =
                worst_load.max((loads.values().max().expect("nests") * nests) as f64 / 1e5);
            worst_moves = worst_moves.max((moves * (nests + 1)) as f64 / 1e5);
        }
        println!("{nests} nests: max/mean {worst_load:.3}, moves/ideal {worst_moves:.3}");
        assert!(worst_load <= limit && worst_moves <= 1.1);
    }
}

#[test]
fn owners_never_change() {
    let ring = ring("nest", 1..=5);
    let owners = hashes(32).into_iter().filter_map(|hash| Some(ring.owner(hash)?.to_string()));
    assert_eq!(owners.collect::<String>(), "34555225143545121251231333554523");
}

#[test]
fn the_first_eligible_nest_and_gained_arcs_agree_with_the_smaller_ring() {
    let (all, odd, one) = (ring("nest", 1..=6), ring("nest", [1, 3, 5]), NestId(1));
    let (gained, owned) = (odd.gained(&all, one), odd.arcs(one).collect::<Vec<_>>());
    for hash in hashes(2_000).into_iter().chain([0, u64::MAX]) {
        assert_eq!(all.first(hash, &|nest| nest.0 % 2 == 1), odd.owner(hash));
        let owns = odd.owner(hash) == Some(one);
        assert_eq!(owned.iter().any(|arc| arc.contains(hash)), owns);
        assert_eq!(
            gained.iter().any(|arc| arc.contains(hash)),
            owns && all.owner(hash) != Some(one)
        );
    }
}

fn rest(world: &mut World) {
    world.run_until_converged(SECOND);
    world.call_everyone();
    assert_eq!(world.broken(), None);
}

fn redeploy(world: &mut World, host: usize, build: Build) {
    world.leave(host);
    assert!(world.run_until(30 * SECOND, |world| world.nest(host).is_none()));
    world.set_build(host, build);
    world.boot(host);
    rest(world);
}

#[test]
fn a_call_to_a_stopped_bird_with_a_label_follows_no_cached_route() {
    let (mut world, birds) = (World::new(3), names(30));
    world.set_build(2, Build { gpu: true, ..Build::default() });
    world.require_gpu();
    let mut world = flock_on(world, 3, &birds);
    rest(&mut world);
    world.stop_many(0, &birds);
    world.run(2 * SECOND);
    let calls: Vec<_> = birds.iter().map(|name| world.call(0, name)).collect();
    world.run(2 * SECOND);
    assert!(calls.iter().all(|call| world.ended.get(call) == Some(&CallEnd::NoSuchBird)));
}

#[test]
fn birds_wait_with_their_states_while_no_nest_is_eligible() {
    let (mut world, web) = (World::new(3), Build { lacks_species: true, ..Build::default() });
    (0..2).for_each(|host| world.set_build(host, web));
    let mut world = flock_on(world, 3, &names(30));
    world.call_everyone();
    redeploy(&mut world, 2, web);
    redeploy(&mut world, 0, web);
    assert!(world.hosts_by_bird().is_empty());
    redeploy(&mut world, 1, Build::default());
    assert_eq!(world.hosts_by_bird().into_values().collect::<Vec<_>>(), vec![vec![1]; 30]);
}

/// The kind of the `Ops` frame, which carries registry operations.
const OPS: u8 = 21;

/// Operations cross a healed partition before the views merge. Meanwhile each side owns the bird,
/// and replaces the other sides' records by its own. With labels, each is pushed at once.
#[test]
fn three_sides_that_meet_do_not_answer_each_new_record_with_another() {
    for seed in 1..=12 {
        let mut world = World::new(seed);
        for host in [0, 2, 4] {
            world.set_build(host, Build { gpu: true, ..Build::default() });
        }
        let mut world = flock_on(world, 6, &[]);
        world.cut(&[0, 1], &[2, 3, 4, 5]);
        world.cut(&[2, 3], &[4, 5]);
        world.run(15 * SECOND);
        for bird in &names(8) {
            for host in [0, 2, 4] {
                world.start(host, bird);
            }
        }
        world.run(SECOND);
        let before = frames(&world, OPS).0;
        world.heal();
        let is_flooded = world.run_until(30 * SECOND, |world| frames(world, OPS).0 > before + 500);
        assert!(!is_flooded, "seed {seed}");
        world.run_until_converged(SECOND);
        assert_eq!(world.broken(), None, "seed {seed}");
    }
}
