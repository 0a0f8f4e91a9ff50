//! Birds that move to another build of the program, because their own can't read a message.

use flock_proto::sim::{Build, World};
use flock_proto::{BirdName, BuildId};

use crate::common::{SECOND, flock_on, names, nests};

const OLD: BuildId = BuildId(0);
const NEW: BuildId = BuildId(1);
const CANARY: usize = 2;

fn with_canary(birds: &[BirdName]) -> World {
    let mut world = World::new(7);
    for (host, program) in [OLD, OLD, NEW].into_iter().enumerate() {
        world.set_build(host, Build { program, ..Build::default() });
    }
    let mut world = flock_on(world, 3, birds);
    rest(&mut world);
    world
}

fn rest(world: &mut World) {
    world.run_until_converged(SECOND);
    world.call_everyone();
    assert_eq!(world.broken(), None);
}

fn deploy(world: &mut World, host: usize, program: BuildId) {
    world.leave(host);
    assert!(world.run_until(30 * SECOND, |world| world.nest(host).is_none()));
    world.set_build(host, Build { program, ..Build::default() });
    world.boot(host);
    rest(world);
}

fn birds_on(world: &World, host: usize) -> Vec<BirdName> {
    let birds = world.hosts_by_bird().into_iter();
    birds.filter(|(_, hosts)| hosts == &[host]).map(|(name, _)| name).collect()
}

fn divert_all(world: &mut World, birds: &[BirdName]) {
    birds.iter().for_each(|bird| world.divert(bird));
    rest(world);
}

fn is_any_diverted(world: &World) -> bool {
    nests(world).flat_map(|nest| nest.page(None, usize::MAX)).any(|bird| bird.is_diverted)
}

#[test]
fn only_the_birds_that_ask_move_and_none_returns() {
    let mut world = with_canary(&names(30));
    assert!(nests(&world).all(|nest| nest.view().is_uniform()), "no bird has asked yet");
    let asking = birds_on(&world, 0);
    let mut expected = [birds_on(&world, CANARY), asking.clone()].concat();
    expected.sort();
    for _ in 0..2 {
        divert_all(&mut world, &asking);
        assert_eq!(birds_on(&world, CANARY), expected);
    }
}

#[test]
fn a_diversion_outlasts_the_nest_that_wrote_it_and_ends_with_the_deploy() {
    let mut world = with_canary(&names(30));
    let asking = birds_on(&world, 0);
    divert_all(&mut world, &asking);
    deploy(&mut world, 0, NEW);
    assert!(birds_on(&world, 1).iter().all(|bird| !asking.contains(bird)));
    deploy(&mut world, 1, NEW);
    assert!(nests(&world).all(|nest| nest.view().is_uniform()));
    assert!(!is_any_diverted(&world));
}

#[test]
fn after_a_rollback_each_bird_is_where_the_ring_places_it() {
    let mut world = with_canary(&names(30));
    let before = world.hosts_by_bird();
    divert_all(&mut world, &names(30));
    assert_ne!(world.hosts_by_bird(), before);
    deploy(&mut world, CANARY, OLD);
    assert_eq!(world.hosts_by_bird(), before);
}
