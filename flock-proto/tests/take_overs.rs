//! The wait before a majority takes over the birds of a nest that is cut off.

use flock_proto::sim::World;
use flock_proto::{Config, Policy};

use crate::common::{SECOND, flock_on, names, none_runs_twice};
use crate::seeds::seeded;

seeded!(
    #[test]
    #[seeds(1..=10, few = 1)]
    fn birds_that_a_cut_off_nest_owes_to_a_newcomer_do_not_run_twice_when_that_leaves(seed: u64) {
        let_newcomer_leave_during_a_cut(seed, 0);
    }
);

seeded!(
    #[test]
    #[seeds(1..=10, few = 1)]
    fn the_checkpoint_of_a_bird_that_a_cut_off_nest_owes_does_not_end_the_wait(seed: u64) {
        let_newcomer_leave_during_a_cut(seed, 1);
    }
);

/// Only the newcomer knows that the cut-off nest still has birds for it. There are so many that some
/// still run when the newcomer leaves. Birds take a checkpoint per `standby` calls, or none with 0.
fn let_newcomer_leave_during_a_cut(seed: u64, standby: u64) {
    let config =
        Config { policy: Policy::Majority, moves_per_second: Some(1), ..Config::default() };
    let (mut world, birds) = (World::with(seed, config), names(600));
    world.set_standby(standby);
    let mut world = flock_on(world, 4, &birds);
    for bird in &birds {
        world.call(0, bird);
    }
    world.run(SECOND);
    let newcomer = world.add_host();
    world.run(SECOND);
    world.cut(&[3], &[0, 1, 2, newcomer]);
    let is_gone = |world: &World| world.nest(0).unwrap().view().members().len() == 4;
    assert!(world.run_until(20 * SECOND, is_gone));
    world.leave(newcomer);
    assert!(!world.run_until(20 * SECOND, |world| !none_runs_twice(world)), "seed {seed}");
    world.heal();
    world.run_until_converged(SECOND);
    assert_eq!(world.broken(), None);
}
