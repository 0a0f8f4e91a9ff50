//! Reminders with a value: their retries, their size, and nests of version 0.1.1.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::sim::{Build, World};
use flock_proto::{Answer, BirdName, ReminderAction};

use crate::common::{SECOND, answer, flock_on, name, names};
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

fn join(world: &mut World, lacks_values: bool) -> usize {
    world.set_build(world.len(), Build { lacks_values, ..Build::default() });
    let host = world.add_host();
    assert!(world.run_until(5 * SECOND, |world| world.is_up(host)));
    world.run(3 * SECOND);
    host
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
    #[seeds(1..=4, few = 2)]
    fn an_old_nest_neither_fires_nor_loses_a_reminder_with_a_value(seed: u64) {
        let (mut world, birds) = (flock(seed, 2), names(24));
        for bird in &birds {
            assert_eq!(charge(&mut world, bird, 30 * SECOND, 0), Some(Answer::Stored));
            let host = call(&mut world, bird);
            world.idle(host, bird);
        }
        let old = join(&mut world, true);
        assert_eq!(charge(&mut world, &name("late"), SECOND, 0), Some(Answer::OldNests));
        // This nest may get the placeholders before the values.
        let new = join(&mut world, false);
        for bird in &birds {
            assert_eq!(values(&world, old, bird), [None]);
            assert_eq!(values(&world, new, bird), [Some(vec![0].into())]);
        }
        assert!(world.events.contains_key("reminder values unsupported"), "{:?}", world.events);

        world.run(60 * SECOND);
        let nest = world.nest(new).expect("a nest");
        let is_on_old = |bird| nest.owner_of(bird) == world.nest(old).map(|nest| nest.id());
        let waiting = birds.iter().filter(|&bird| is_on_old(bird)).count();
        assert!(waiting > 0 && world.reminded.len() == birds.len() - waiting, "seed {seed}");
        assert_eq!(world.nest(old).map(|nest| nest.reminder_count()), Some(waiting));

        world.leave(old);
        world.run(10 * SECOND);
        assert_eq!(world.reminded.len(), birds.len(), "seed {seed}");
    }
);

#[test]
fn a_bird_on_an_old_nest_can_cancel_a_reminder_with_a_value() {
    let (mut world, birds) = (flock(1, 2), names(24));
    for bird in &birds {
        assert_eq!(charge(&mut world, bird, 60 * SECOND, 0), Some(Answer::Stored));
    }
    let old = join(&mut world, true);
    let bird = birds.iter().find(|bird| call(&mut world, bird) == old).expect("one has moved");
    let req = world.ask_about_reminders(old, bird, ReminderAction::Cancel { key: name("rent") });
    assert_eq!(answer(&mut world, req), Some(Answer::Stored));
    world.run(SECOND);
    assert!((0..3).all(|host| values(&world, host, bird).is_empty()));
}

seeded!(
    #[test]
    #[seeds(1..=12, few = 2)]
    fn the_winner_of_a_name_conflict_inherits_the_value_beside_an_old_nest(seed: u64) {
        let (mut world, bird) = (flock(seed, 2), name("flat"));
        world.cut(&[0], &[1]);
        world.run(12 * SECOND);
        let older = world.call(1, &bird);
        assert!(world.run_until(6 * SECOND, |world| world.ended.contains_key(&older)));
        world.call(0, &bird);
        world.run(SECOND);
        let req = world.remind_with(0, &bird, &name("rent"), 90 * SECOND, vec![0].into());
        assert_eq!(answer(&mut world, req), Some(Answer::Stored));

        // The old nest joins the side with the reminder, and is the first to learn of the winner.
        world.set_build(2, Build { lacks_values: true, ..Build::default() });
        let old = world.add_empty_host(0);
        world.cut(&[old], &[1]);
        world.boot(old);
        world.run(10 * SECOND);
        assert_eq!(values(&world, old, &bird), [None]);
        world.slow(1, 0, SECOND / 4);
        world.heal();
        world.run(20 * SECOND);
        assert_eq!(values(&world, 1, &bird), [Some(vec![0].into())], "seed {seed}");
    }
);
