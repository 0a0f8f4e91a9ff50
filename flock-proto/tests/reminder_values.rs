//! Reminders with a value: their retries, and conflicts.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::sim::World;
use flock_proto::{Answer, BirdName};

use crate::common::{SECOND, answer, flock_on, name};
use crate::seeds::seeded;

fn flock(seed: u64, nests: usize) -> World {
    let mut world = World::new(seed);
    world.set_on_demand();
    flock_on(world, nests, &[])
}

/// Calls the bird, and returns the host that runs it.
fn call(world: &mut World, bird: &BirdName) -> usize {
    let call = world.call(world.up()[0], bird);
    assert!(world.run_until(6 * SECOND, |world| world.ended.contains_key(&call)));
    world.hosts_by_bird()[bird][0]
}

/// Sets the reminder `rent`, whose handler returns this many errors.
fn charge(world: &mut World, bird: &BirdName, after: Duration, errors: u8) -> Option<Answer> {
    let host = call(world, bird);
    let req = world.remind_with(host, bird, &name("rent"), after, vec![errors].into());
    answer(world, req)
}

fn values(world: &World, host: usize, bird: &BirdName) -> Vec<Option<Bytes>> {
    let all = world.nest(host).expect("a nest").reminders_of(bird);
    all.into_iter().map(|entry| entry.value.map(|value| value.bytes)).collect()
}

seeded!(
    #[test]
    #[seeds(1..=4, few = 2)]
    fn the_pause_after_errors_doubles_even_if_the_nest_dies(seed: u64) {
        let (mut world, bird) = (flock(seed, 3), name("flat"));
        assert_eq!(charge(&mut world, &bird, Duration::ZERO, 5), Some(Answer::Stored));
        // The errors come after 0, 1, 3, 7 and 15 s.
        world.run(16 * SECOND);
        let host = call(&mut world, &bird);
        world.kill(host);
        world.run(14 * SECOND);
        assert_eq!(world.reminded.len(), 0, "seed {seed}");
        world.run(3 * SECOND);
        assert_eq!(world.reminded.len(), 1, "seed {seed}");
    }
);

#[test]
fn a_nest_that_has_missed_errors_pulls_them() {
    let (mut world, bird) = (flock(1, 3), name("flat"));
    assert_eq!(charge(&mut world, &bird, SECOND, 9), Some(Answer::Stored));
    let host = call(&mut world, &bird);
    let [absent, other] = [(host + 1) % 3, (host + 2) % 3];
    // The errors come after 1, 2, 4, 8, 16, 32 and 64 s.
    world.run(31 * SECOND);
    world.cut(&[absent], &[host, other]);
    world.run(2 * SECOND);
    world.break_link(absent, host);
    world.heal();
    world.run(25 * SECOND);
    let all = world.nest(absent).expect("a nest").reminders_of(&bird);
    assert_eq!(all[0].value.as_ref().map(|value| value.errors), Some(6));
}

seeded!(
    #[test]
    #[seeds(1..=12, few = 2)]
    fn the_winner_of_a_name_conflict_inherits_the_value(seed: u64) {
        let (mut world, bird) = (flock(seed, 2), name("flat"));
        world.cut(&[0], &[1]);
        world.run(12 * SECOND);
        let older = world.call(1, &bird);
        assert!(world.run_until(6 * SECOND, |world| world.ended.contains_key(&older)));
        world.call(0, &bird);
        world.run(SECOND);
        let req = world.remind_with(0, &bird, &name("rent"), 90 * SECOND, vec![0].into());
        assert_eq!(answer(&mut world, req), Some(Answer::Stored));

        // A third nest joins the side with the reminder, and is the first to learn of the winner.
        let third = world.add_empty_host(0);
        world.cut(&[third], &[1]);
        world.boot(third);
        world.run(10 * SECOND);
        assert_eq!(values(&world, third, &bird), [Some(vec![0].into())]);
        world.slow(1, 0, SECOND / 4);
        world.heal();
        world.run(20 * SECOND);
        assert_eq!(values(&world, 1, &bird), [Some(vec![0].into())], "seed {seed}");
    }
);
