//! Tests nests that leave a species to the others for a while, as one does that has lost its store.

use std::time::Duration;

use flock_proto::sim::{Build, World};
use flock_proto::{Config, hash64};

use crate::common::{SECOND, flock, flock_on, moved, names, none_runs_twice};
use crate::seeds::seeded;

fn birds_on(world: &World, host: usize) -> usize {
    world.hosts_by_bird().values().filter(|hosts| hosts.contains(&host)).count()
}

fn withholds(world: &World, host: usize) -> bool {
    world.nest(host).is_some_and(|nest| !nest.withheld().is_empty())
}

#[track_caller]
fn rest(world: &mut World) {
    world.run_until_converged(SECOND);
    world.call_everyone();
    assert_eq!(world.broken(), None);
}

#[test]
fn only_the_birds_of_that_nest_move_and_they_leave_without_the_limit_on_moves() {
    let config = Config { moves_per_second: Some(5), ..Config::default() };
    let mut world = flock_on(World::with(7, config), 3, &names(90));
    let (homes, own) = (world.hosts_by_bird(), birds_on(&world, 1));
    world.withhold(1, true);
    assert!(world.run_until(2 * SECOND, |world| birds_on(world, 1) == 0));
    rest(&mut world);
    assert_eq!((moved(&world), world.hosts_by_bird().len()), (own as u64, 90));
    world.withhold(1, false);
    rest(&mut world);
    assert_eq!(world.hosts_by_bird(), homes);
}

#[test]
fn a_member_without_a_link_learns_of_it_too() {
    let mut world = flock(7, 3, &names(30));
    world.cut_pair(1, 2);
    world.run(5 * SECOND);
    world.withhold(1, true);
    let is_done = |world: &World| birds_on(world, 0) + birds_on(world, 2) == 30;
    assert!(world.run_until(3 * SECOND, is_done) && none_runs_twice(&world));
}

#[test]
fn the_last_nest_that_can_run_a_species_does_not_withhold_it() {
    let mut world = World::new(7);
    world.set_build(2, Build { lacks_species: true, ..Build::default() });
    let mut world = flock_on(world, 3, &names(30));
    world.withhold(0, true);
    rest(&mut world);
    world.withhold(1, true);
    assert!(withholds(&world, 0) && !withholds(&world, 1));
    world.leave(1);
    rest(&mut world);
    assert_eq!((withholds(&world, 0), birds_on(&world, 0)), (false, 30));
}

seeded!(
    #[test]
    #[seeds(0..20, few = 2)]
    fn no_bird_runs_twice_or_loses_its_state_while_nests_withhold_at_random(seed: u64) {
        let birds = names(20);
        let mut world = flock(seed, 3, &birds);
        for step in 0..30 {
            let draw = hash64(&format!("{seed} {step}"));
            world.withhold(draw as usize % 3, !(draw >> 8).is_multiple_of(3));
            for (host, bird) in birds.iter().enumerate().skip(step % 4).step_by(4) {
                world.call(host % 3, bird);
            }
            world.run(Duration::from_micros(100 << ((draw >> 16) % 13)));
            assert!(none_runs_twice(&world), "seed {seed}, step {step}");
        }
        world.run_until_converged(SECOND);
        world.call_everyone();
        assert_eq!((world.broken(), world.hosts_by_bird().len()), (None, 20), "seed {seed}");
    }
);
