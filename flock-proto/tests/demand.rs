//! Birds that start on their first call, shut down when idle, and set reminders.
//!
//! Each scenario runs in two flocks: one of identical nests, and one in which a nest lacks the
//! bird's species.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::{Build, CallEnd, World};
use flock_proto::wire::Frame;
use flock_proto::{
    Answer, BirdName, FirstCall, Hlc, Input, MAX_REMINDERS, ReminderAction, ReminderRequest, Rng,
    SpeciesRules,
};

use crate::common::{SECOND, answer, flock_on, name, names, nests};
use crate::direct::{Direct, SPECIES};
use crate::seeds::seeded;

const SEEDS: u64 = 24;
const MS: Duration = Duration::from_millis(1);
const ONCE: Duration = Duration::ZERO;

type Outcome<T = ()> = Result<T, String>;

macro_rules! ensure {
    ($condition:expr) => {
        if !$condition {
            return Err(format!("line {}: {}", line!(), stringify!($condition)));
        }
    };
}

/// A flock of four nests, and the bird under test. The fourth nest may lack the bird's species.
struct Scene {
    world: World,
    bird: BirdName,
    rng: Rng,
}

fn tell(seed: u64, story: fn(&mut Scene) -> Outcome) {
    let mut world = World::new(seed);
    world.set_on_demand();
    world.set_build(3, Build { lacks_species: seed % 2 == 1, ..Build::default() });
    let bird = name(&format!("room-{seed}"));
    let mut scene = Scene { world: flock_on(world, 4, &[]), bird, rng: Rng::new(seed) };
    let outcome = story(&mut scene);
    scene.world.heal();
    scene.world.run_until_converged(SECOND);
    assert_eq!(scene.world.broken(), None, "seed {seed}");
    assert_eq!(outcome, Ok(()), "seed {seed}");
}

impl Scene {
    fn end(&mut self, call: u64) -> Option<CallEnd> {
        self.world.run_until(6 * SECOND, |world| world.ended.contains_key(&call));
        self.world.ended.get(&call).copied()
    }

    fn hosts(&self) -> Vec<usize> {
        self.world.hosts_by_bird().remove(&self.bird).unwrap_or_default()
    }

    /// Calls the bird, and returns a host that runs it.
    fn call(&mut self, from: usize) -> Outcome<usize> {
        let call = self.world.call(from, &self.bird);
        ensure!(matches!(self.end(call), Some(CallEnd::Answered(_))));
        self.hosts().pop().ok_or("the bird doesn't run".into())
    }

    fn stop(&mut self, from: usize) -> Outcome {
        let req = self.world.stop(from, &self.bird);
        ensure!(answer(&mut self.world, req) == Some(Answer::Stopped));
        Ok(())
    }

    fn remind(&mut self, host: usize, key: &str, after: Duration, every: Duration) -> Outcome {
        let req = self.world.remind(host, &self.bird, &name(key), after, every);
        ensure!(answer(&mut self.world, req) == Some(Answer::Stored));
        Ok(())
    }

    fn isolate(&mut self, host: usize) {
        self.world.cut(&[host], &(0..4).filter(|&other| other != host).collect::<Vec<_>>());
    }

    /// How many reminders fire within this time.
    fn fired_in(&mut self, span: Duration) -> usize {
        let before = self.world.reminded.len();
        self.world.run(span);
        self.world.reminded.len() - before
    }

    fn is_forgotten(&self) -> bool {
        nests(&self.world).all(|nest| nest.count() == 0 && nest.reminder_count() == 0)
    }
}

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn first_calls_from_all_nests_start_one_bird_even_during_a_join(seed: u64) {
        tell(seed, |scene| {
            let newcomer = scene.world.add_host();
            // Delay frames to nests 1 and 2, so that they are slow to learn that the new nest has taken
            // over some of their names.
            for (from, to) in (0..=newcomer).flat_map(|from| [(from, 1), (from, 2)]) {
                scene.world.slow(from, to, 60 * MS);
            }
            let mut calls = Vec::new();
            for bird in names(100) {
                calls
                    .extend(scene.world.up().into_iter().map(|host| scene.world.call(host, &bird)));
                scene.world.run(10 * MS);
            }
            ensure!(
                calls.into_iter().all(|call| matches!(scene.end(call), Some(CallEnd::Answered(_))))
            );
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn two_births_across_a_cut_become_one_bird_with_all_reminders_and_no_conflict(seed: u64) {
        tell(seed, |scene| {
            scene.isolate(0);
            scene.world.run(12 * SECOND);
            for (from, key) in [(0, "left"), (1, "right")] {
                let host = scene.call(from)?;
                scene.remind(host, key, 20 * SECOND, ONCE)?;
            }
            ensure!(scene.hosts().len() == 2);
            scene.world.heal();
            ensure!(scene.fired_in(25 * SECOND) == 2);
            ensure!(scene.hosts().len() == 1 && !scene.world.events.contains_key("conflict"));
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_call_from_before_a_stop_starts_no_bird_even_if_its_clock_is_ahead(seed: u64) {
        tell(seed, |scene| {
            scene.world.set_build(4, Build { lacks_species: true, ..Build::default() });
            let caller = scene.world.add_host_with_skew(5_000_000);
            scene.world.run(3 * SECOND);
            let host = scene.call(caller)?;
            let call = scene.world.call(caller, &scene.bird);
            scene.world.stall(caller, host, 500 * MS);
            scene.stop(host)?;
            ensure!(scene.end(call) == Some(CallEnd::NoSuchBird) && scene.hosts().is_empty());
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_call_after_a_stop_starts_a_new_bird_even_over_a_slow_link(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            let caller = (host + 1) % 4;
            scene.world.slow(host, caller, 80 * MS);
            scene.stop((host + 2) % 4)?;
            scene.call(caller).map(drop)
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn the_next_instance_answers_a_call_that_meets_an_idle_end(seed: u64) {
        tell(seed, |scene| {
            let mut host = scene.call(0)?;
            for pause in 0..30 {
                scene.world.idle(host, &scene.bird);
                scene.world.run(pause * MS);
                host = scene.call(pause as usize % 4)?;
            }
            scene.world.idle(host, &scene.bird);
            scene.world.run(SECOND);
            ensure!(scene.is_forgotten());
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_first_hatch_that_fails_frees_the_name(seed: u64) {
        tell(seed, |scene| {
            scene.world.take_store_away(3 * SECOND);
            for from in 0..4 {
                let call = scene.world.call(from, &scene.bird);
                ensure!(scene.end(call) == Some(CallEnd::NoSuchBird));
            }
            scene.world.run(3 * SECOND);
            ensure!(scene.is_forgotten());
            scene.call(3).map(drop)
        });
    }
);

seeded!(
    /// Only about one run in twelve delivers the state at the right moment.
    #[test]
    #[seeds(1..=80, few = 2)]
    fn a_state_that_meets_an_idle_end_is_merged_by_the_next_instance(seed: u64) {
        tell(seed, |scene| {
            let owner = scene.call(0)?;
            scene.world.run(SECOND);
            scene.isolate(owner);
            scene.world.run(12 * SECOND);
            let other_side = scene.world.call((owner + 1) % 4, &scene.bird);
            ensure!(matches!(scene.end(other_side), Some(CallEnd::Answered(_))));
            scene.world.heal();
            // The state from the other side of the partition should arrive while the owner's instance
            // is shutting down. So keep shutting the bird down as idle and restarting it.
            for _ in 0..1600 {
                scene.world.idle(owner, &scene.bird);
                scene.world.call(owner, &scene.bird);
                scene.world.run(5 * MS);
            }
            ensure!(scene.world.saved.contains(&other_side));
            Ok(())
        });
    }
);

seeded!(
    /// In one run of about 40, the loser's state reaches the winner inside a bird that moves.
    #[test]
    #[seeds(1..=150, few = 2)]
    fn a_state_that_an_idle_bird_has_saved_is_not_merged_again_on_another_nest(seed: u64) {
        tell(seed, |scene| {
            scene.isolate(0);
            scene.world.run(12 * SECOND);
            let calls = [0, 1].map(|from| scene.world.call(from, &scene.bird));
            scene.world.run(SECOND);
            scene.world.heal();
            scene.world.run(8 * SECOND);
            let host = scene.call(0)?;
            scene.remind(host, "keeps-the-record", 600 * SECOND, ONCE)?;
            scene.world.idle(host, &scene.bird);
            ensure!(calls.iter().all(|call| scene.world.saved.remove(call)));
            scene.world.run(SECOND);
            scene.world.add_host();
            scene.world.run(SECOND);
            scene.world.leave(host);
            scene.world.run(2 * SECOND);
            let next = scene.call(4)?;
            scene.world.idle(next, &scene.bird);
            ensure!(!calls.iter().any(|call| scene.world.saved.contains(call)));
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn an_idle_end_deletes_the_checkpoint_even_if_a_link_breaks(seed: u64) {
        tell(seed, |scene| {
            let holder = |scene: &Scene| {
                (0..4).find(|&at| scene.world.nest(at).is_some_and(|nest| nest.copies().0 > 0))
            };
            scene.world.set_standby(1);
            let host = scene.call(0)?;
            scene.call(0)?;
            scene.remind(host, "keeps-the-record", 600 * SECOND, ONCE)?;
            scene.world.run(SECOND);
            let standby = holder(scene).ok_or("no checkpoint")?;
            scene.world.slow(host, standby, 200 * MS);
            scene.world.idle(host, &scene.bird);
            scene.world.run(50 * MS);
            scene.world.break_link(host, standby);
            scene.world.run(3 * SECOND);
            ensure!(holder(scene).is_none());
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_reminder_wakes_its_bird(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.remind(host, "rent", 3 * SECOND, ONCE)?;
            scene.world.idle(host, &scene.bird);
            ensure!(scene.fired_in(2 * SECOND) == 0 && scene.hosts().is_empty());
            ensure!(scene.fired_in(9 * SECOND) == 1);
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_reminder_is_confirmed_when_two_nests_have_it_and_deleted_after_its_handler(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            let due = scene.world.elapsed() + 2 * SECOND;
            scene.remind(host, "rent", 2 * SECOND, ONCE)?;
            ensure!(
                (0..4)
                    .filter_map(|at| scene.world.nest(at))
                    .filter(|nest| nest.reminder_count() == 1)
                    .count()
                    >= 2
            );
            ensure!(scene.fired_in(due + 10 * MS - scene.world.elapsed()) == 0);
            scene.world.kill(host);
            ensure!(scene.fired_in(10 * SECOND) == 1);
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn reminders_survive_the_replacement_of_all_nests(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.remind(host, "rent", 60 * SECOND, ONCE)?;
            scene.world.idle(host, &scene.bird);
            let new = scene.world.add_host();
            ensure!(scene.world.run_until(5 * SECOND, |world| world.is_up(new)));
            (0..4).for_each(|old| _ = scene.world.leave(old));
            ensure!(scene.fired_in(70 * SECOND) == 1);
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn missed_periods_fire_once(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.remind(host, "tick", SECOND, SECOND)?;
            scene.world.freeze_hard(host, 3200 * MS);
            ensure!(scene.fired_in(3500 * MS) == 1);
            ensure!(scene.fired_in(3 * SECOND) == 3);
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_stop_or_an_own_end_deletes_all_reminders_and_a_bird_has_a_limit(seed: u64) {
        tell(seed, |scene| {
            for stops in [true, false] {
                let host = scene.call(0)?;
                (0..MAX_REMINDERS)
                    .try_for_each(|n| scene.remind(host, &n.to_string(), 5 * SECOND, ONCE))?;
                let req = scene.world.remind(host, &scene.bird, &name("more"), SECOND, ONCE);
                ensure!(answer(&mut scene.world, req) == Some(Answer::TooManyReminders));
                if stops {
                    scene.stop(1)?
                } else {
                    _ = scene.world.end_some_bird(host)
                }
                ensure!(scene.fired_in(8 * SECOND) == 0 && scene.is_forgotten());
            }
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_stop_or_a_cancellation_across_a_cut_ends_a_periodic_reminder(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.remind(host, "tick", SECOND, SECOND)?;
            scene.world.run(SECOND);
            scene.isolate(host);
            scene.world.run(12 * SECOND);
            let way = scene.rng.below(3);
            if way == 0 {
                scene.world.ask_about_reminders(
                    host,
                    &scene.bird,
                    ReminderAction::Cancel { key: name("tick") },
                );
            } else {
                scene.stop(host)?;
            }
            if way == 1 {
                scene.call(host)?;
            }
            ensure!(scene.fired_in(90 * SECOND) > 80);
            scene.world.heal();
            scene.world.run(8 * SECOND);
            ensure!(scene.fired_in(5 * SECOND) == 0 && (way < 2 || scene.is_forgotten()));
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn a_reminder_stays_cancelled_if_a_long_cut_heals_over_slow_links(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.remind(host, "tick", SECOND, SECOND)?;
            scene.isolate(host);
            scene.world.run(12 * SECOND);
            scene.world.ask_about_reminders(
                host,
                &scene.bird,
                ReminderAction::Cancel { key: name("tick") },
            );
            scene.world.run(90 * SECOND);
            scene.world.heal();
            for _ in 0..1000 {
                (0..4).for_each(|other| scene.world.slow(other, host, 300 * MS));
                scene.world.run(10 * MS);
            }
            (0..4).for_each(|other| scene.world.slow(other, host, Duration::ZERO));
            scene.world.run(8 * SECOND);
            ensure!(scene.fired_in(5 * SECOND) == 0);
            Ok(())
        });
    }
);

seeded!(
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn an_idle_end_across_a_cut_deletes_no_reminder(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.world.run(SECOND);
            scene.isolate(host);
            scene.world.idle(host, &scene.bird);
            scene.world.run(12 * SECOND);
            let other = scene.call((host + 1) % 4)?;
            scene.remind(other, "rent", 20 * SECOND, ONCE)?;
            scene.world.idle(other, &scene.bird);
            scene.world.run(SECOND);
            scene.world.heal();
            ensure!(scene.fired_in(30 * SECOND) == 1);
            Ok(())
        });
    }
);

seeded!(
    /// The other side may have reminders for the bird, and sends them only after the heal.
    #[test]
    #[seeds(1..=SEEDS, few = 2)]
    fn an_idle_bird_stays_registered_after_a_cut_that_heals_as_soon_as_it_is_noticed(seed: u64) {
        tell(seed, |scene| {
            let host = scene.call(0)?;
            scene.world.run(SECOND);
            scene.isolate((host + 1) % 4);
            let sees = |world: &World, count| {
                world.nest(host).is_some_and(|nest| nest.view().members().len() == count)
            };
            ensure!(scene.world.run_until(20 * SECOND, |world| sees(world, 3)));
            scene.world.idle(host, &scene.bird);
            scene.world.heal();
            scene.world.run(5 * SECOND);
            ensure!(sees(&scene.world, 4) && nests(&scene.world).all(|nest| nest.count() == 1));
            Ok(())
        });
    }
);

#[test]
fn the_loser_of_a_name_keeps_its_reminder_if_the_winner_goes_idle_without_it() {
    for has_ended in [false, true] {
        let mut flock = Direct::none();
        let bird = name("room");
        // Two nests that have never met start the bird. The first one's record wins.
        for _ in 0..2 {
            let at = flock.add(Duration::ZERO, |me, _| {
                let rules = SpeciesRules {
                    on_demand: true,
                    idle_after: Some(SECOND),
                    ..Default::default()
                };
                me.hosting.species.insert(SPECIES, rules);
                me.seeds.clear();
            });
            flock.pass(2 * SECOND);
            let (name, args, made) = (bird.clone(), Default::default(), Hlc::at(flock.now));
            flock.feed(at, Input::FirstCall(FirstCall { name, species: SPECIES, args, made }));
        }
        let [(_, _, winner), (_, _, fence)] = flock.hatching[..] else { panic!("two must hatch") };
        flock.hatch();
        let (req, deadline) = (flock.req(), flock.now + 60 * SECOND);
        let action = ReminderAction::Set {
            key: name("rent"),
            due: deadline.as_micros(),
            every: 0,
            value: None,
        };
        let request = ReminderRequest { req, name: bird.clone(), fence, action, deadline };
        flock.feed(1, Input::Reminder(Box::new(request)));

        // The registries merge before the views do.
        flock.meet(0, 1);
        while flock.bring_one_but(|frame| !matches!(frame, Frame::Status(_) | Frame::Ops(_))) {}
        assert_eq!(flock.ending, [(1, bird.clone(), fence)]);
        if has_ended {
            flock.end();
        }
        flock.feed(0, Input::Idled { name: bird.clone(), fence: winner, called: false });
        assert_eq!(flock.nest(0).count(), 0);

        flock.pass(SECOND);
        flock.end();
        flock.pass(5 * SECOND);
        assert_eq!([0, 1].map(|at| flock.nest(at).reminder_count()), [1, 1], "{has_ended}");
    }
}

seeded!(
    /// Many runs are needed: only about one in a hundred shuts down an idle bird just as a partition
    /// heals.
    #[test]
    #[seeds(1..=200, few = 2)]
    fn no_confirmed_reminder_is_lost_among_random_idle_ends_joins_leaves_crashes_and_cuts(
        seed: u64,
    ) {
        tell(seed, |scene| {
            let (birds, mut set) = (names(12), Vec::new());
            for _ in 0..4 {
                let (fault, victim) = (scene.rng.below(5), 1 + scene.rng.below(3) as usize);
                for step in 0..300 {
                    match (step, fault) {
                        (50, 0) => scene.world.kill(victim),
                        (50, 1) => _ = scene.world.leave(victim),
                        (50, 2) => scene.isolate(victim),
                        (_, 3) if step % 40 == 0 => scene.world.break_link(0, victim),
                        (250, _) => {
                            scene.world.heal();
                            scene.world.boot(victim);
                        }
                        _ => {}
                    }
                    let bird = scene.rng.pick(&birds).ok_or("no birds")?;
                    let host = *scene.rng.pick(&scene.world.up()).ok_or("no nests")?;
                    let (key, after) =
                        (name(&set.len().to_string()), scene.rng.below(9_000) as u32 * MS);
                    match scene.rng.below(4) {
                        0 => _ = scene.world.call(host, bird),
                        1 => set.push((scene.world.remind(host, bird, &key, after, ONCE), key)),
                        _ => scene.world.idle(host, bird),
                    }
                    scene.world.run(scene.rng.below(120) as u32 * MS);
                }
                scene.world.run_until_converged(SECOND);
            }
            scene.world.run(15 * SECOND);
            let fired: BTreeSet<_> = scene.world.reminded.iter().map(|(_, key)| key).collect();
            set.retain(|(req, _)| scene.world.answers.get(req) == Some(&Answer::Stored));
            ensure!(set.len() > 10);
            set.retain(|(_, key)| !fired.contains(key));
            if set.is_empty() { Ok(()) } else { Err(format!("lost: {set:?}")) }
        });
    }
);
