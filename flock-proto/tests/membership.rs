//! Rules that Flock adds to SWIM.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, Config};

use crate::common::{ROSTER, flock, frames, moved, names, nests, none_runs_twice};

/// Asserts that a scenario succeeds with each of these seeds.
#[track_caller]
fn holds(seeds: std::ops::RangeInclusive<u64>, scenario: impl Fn(u64) -> bool) {
    for seed in seeds {
        assert!(scenario(seed), "seed {seed}");
    }
}

/// A flock of this many nests that start at the same time. On average, one in `stalls` frames is
/// delayed. 0 disables these delays.
fn crowd(seed: u64, nests: usize, stalls: u64) -> World {
    crowd_on(World::new(seed), nests, stalls)
}

fn crowd_on(mut world: World, nests: usize, stalls: u64) -> World {
    world.set_stalls(stalls);
    for _ in 0..nests {
        world.add_empty_host(0);
    }
    for host in 0..nests {
        world.run(Duration::from_micros(100));
        world.boot(host);
    }
    let all = |world: &World| sees_all(world, nests);
    assert!(world.run_until(Duration::from_secs(20), all), "some nests haven't joined");
    world
}

fn sees_all(world: &World, nests: usize) -> bool {
    world.up().len() == nests
        && world
            .running()
            .iter()
            .all(|&host| world.nest(host).is_some_and(|nest| nest.view().members().len() == nests))
}

/// Whether every nest, except the one on host `but`, has this many members in its view.
fn know(world: &World, but: usize, members: usize) -> bool {
    let others = world.running().into_iter().filter(|host| *host != but);
    let mut views = others.filter_map(|host| world.nest(host)).map(|nest| nest.view());
    views.all(|view| view.members().len() == members)
}

const SEAL: u8 = 30;

#[test]
fn probes_of_closed_links_detect_a_death_within_a_second() {
    holds(1..=5, |seed| {
        let mut world = flock(seed, 5, &[]);
        world.kill(4);
        world.run_until(Duration::from_secs(1), |world| know(world, 4, 4))
    });
}

#[test]
fn a_goodbye_announces_a_leave_at_once() {
    holds(1..=5, |seed| {
        let mut world = flock(seed, 8, &[]);
        let req = world.leave(7);
        let left = |world: &World| matches!(world.answers.get(&req), Some(Answer::Left { .. }));
        assert!(world.run_until(Duration::from_secs(10), left), "seed {seed}");
        // The nest that left keeps its links open for another 10 ms. So within 8 ms, only its
        // goodbye message can tell the other nests that it is gone.
        world.run_until(Duration::from_millis(8), |world| {
            world
                .running()
                .iter()
                .all(|&host| world.nest(host).is_some_and(|nest| nest.alive().len() == 6))
        })
    });
}

#[test]
fn joins_close_together_change_the_ring_only_a_few_times() {
    // Counts the `Seal` messages sent while ten nests join one after the other. Every ring change
    // causes a round of these messages.
    let seals = |coalesce_joins| {
        let mut world =
            crowd_on(World::with(1, Config { coalesce_joins, ..Config::default() }), 20, 0);
        world.run(Duration::from_secs(5));
        let before = frames(&world, SEAL).0;
        for _ in 0..10 {
            world.add_host();
            world.run(Duration::from_millis(40));
        }
        let joined = world.run_until(Duration::from_secs(10), |world| sees_all(world, 30));
        assert!(joined, "some nests haven't joined");
        frames(&world, SEAL).0 - before
    };
    let (gathered, single) = (seals(Config::default().coalesce_joins), seals(Duration::ZERO));
    assert!(gathered * 3 < single * 2, "{gathered} seals, {single} without the rule");
}

#[test]
fn all_nests_notice_a_silent_host_within_seven_seconds() {
    holds(1..=3, |seed| {
        let mut world = crowd(seed, 60, 100);
        world.run(Duration::from_secs(10));
        let others: Vec<usize> = (0..59).collect();
        world.cut(&[59], &others);
        world.run_until(Duration::from_secs(7), |world| know(world, 59, 59))
    });
}

#[test]
fn a_nest_that_others_can_reach_is_not_suspected() {
    holds(1..=5, |seed| {
        let mut world = flock(seed, 5, &[]);
        world.cut_pair(0, 1);
        let suspected = |world: &World| {
            (0..5).any(|host| world.nest(host).is_some_and(|nest| !nest.suspects().is_empty()))
        };
        !world.run_until(Duration::from_secs(20), suspected)
    });
}

#[test]
fn the_traffic_of_an_idle_nest_does_not_grow_with_the_flock() {
    holds(1..=1, |seed| {
        [3, 5, 20, 40].into_iter().all(|nests| {
            let mut world = crowd(seed, nests, 100);
            world.run(Duration::from_secs(10));
            let before = world.frames;
            world.run(Duration::from_secs(20));
            let each = 20 * nests as u64;
            world.frames.0 - before.0 <= 10 * each && world.frames.1 - before.1 <= 1000 * each
        })
    });
}

#[test]
fn a_mass_join_sends_each_nest_a_bounded_number_of_member_updates() {
    holds(1..=2, |seed| {
        let world = crowd(seed, 40, 0);
        frames(&world, ROSTER).0 < 40 * 39 * 5
    });
}

#[test]
fn a_mass_join_does_not_publish_links_that_are_still_being_opened() {
    let world = crowd(1, 80, 0);
    // Each nest receives about 24 copies of every other nest's metadata. A copy takes under 120
    // bytes unless it lists missing links, so the limit is just above 24 * 120 bytes.
    let each = frames(&world, ROSTER).1 / (80 * 79);
    assert!(each < 3000, "{each} bytes of cards for each pair");
}

#[test]
fn a_joining_nest_whose_first_link_breaks_forms_no_second_flock() {
    for seed in 1..=40 {
        let mut world = flock(seed, 3, &[]);
        world.kill(0);
        world.run(Duration::from_secs(3));
        world.set_seeds(Vec::new());
        let host = world.add_host();
        let heard = |world: &World| world.nest(host).is_some_and(|nest| nest.acquaintances() > 1);
        assert!(
            world.run_until(Duration::from_secs(1), heard),
            "seed {seed}: the nest has met no other"
        );
        world.break_link(host, 1);
        assert!(world.run_until(Duration::from_secs(5), |world| world.is_up(host)), "seed {seed}");
        let view = world.nest(host).map(|nest| nest.view().members().len());
        assert_eq!(view, Some(3), "seed {seed}");
    }
}

#[test]
fn a_joining_nest_receives_old_cards_too() {
    holds(1..=3, |seed| {
        let mut world = flock(seed, 5, &[]);
        world.kill(4);
        world.run(Duration::from_secs(3));
        world.add_host();
        world.run(Duration::from_secs(10));
        nests(&world).map(|nest| nest.cards_digest()).collect::<BTreeSet<_>>().len() == 1
    });
}

/// Repeatedly separates two of five nests. Returns `true` if no bird moved and no nest was declared
/// dead.
fn flaps(seed: u64, apart: impl Fn(&mut World), span: Duration) -> bool {
    let mut world = flock(seed, 5, &names(20));
    let before = world.hosts_by_bird();
    for _ in 0..8 {
        apart(&mut world);
        world.run(span);
        world.mend(0, 1);
        world.run(Duration::from_millis(1500));
    }
    world.broken().is_none()
        && world.hosts_by_bird() == before
        && !world.events.contains_key("down")
}

#[test]
fn an_unstable_connection_between_two_nests_moves_no_bird() {
    for seed in 1..=5 {
        for span in [Duration::from_millis(1500), Duration::from_secs(8)] {
            assert!(flaps(seed, |world| world.cut_pair(0, 1), span), "seed {seed}, {span:?}");
        }
    }
}

#[test]
fn a_nest_that_refuses_only_one_other_is_not_declared_dead() {
    holds(1..=5, |seed| flaps(seed, |world| world.wall_pair(0, 1), Duration::from_secs(3)));
}

#[test]
fn nests_dial_lost_members_until_a_long_partition_ends() {
    holds(1..=3, |seed| {
        let mut world = flock(seed, 5, &[]);
        world.cut(&[3, 4], &[0, 1, 2]);
        world.run(Duration::from_secs(60));
        world.heal();
        world.run_until(Duration::from_secs(8), |world| sees_all(world, 5))
    });
}

#[test]
fn a_restarted_nest_replaces_its_previous_incarnation_at_once() {
    holds(1..=5, |seed| {
        let mut world = flock(seed, 4, &[]);
        // The host loses power, so the other nests don't notice that its links closed.
        world.cut(&[3], &[0, 1, 2]);
        world.kill(3);
        world.heal();
        world.boot(3);
        let replaced = |world: &World| {
            let id = world.nest(3).map(flock_proto::Nest::id);
            know(world, 3, 4)
                && world.up().contains(&3)
                && (0..3).filter_map(|host| world.nest(host)).all(|nest| {
                    let named = nest.view();
                    named.members().iter().any(|member| Some(member.id) == id)
                })
        };
        world.run_until(Duration::from_secs(1), replaced)
    });
}

/// Invariant L5: when a partition heals, a bird moves at most once. In this test, both sides run an
/// instance of every bird. Once the partition heals, one of the two instances is on the wrong nest
/// and must move.
#[test]
fn a_heal_moves_no_bird_twice() {
    let birds = names(300);
    for seed in 1..=5 {
        let mut world = flock(seed, 10, &birds);
        world.cut(&[0, 1, 2, 3, 4], &[5, 6, 7, 8, 9]);
        world.run(Duration::from_secs(60));
        let twice = world.hosts_by_bird().values().filter(|at| at.len() == 2).count();
        assert_eq!(twice, 300, "seed {seed}: each side runs each bird");
        let before = moved(&world);
        world.heal();
        let healed = |world: &World| sees_all(world, 10) && none_runs_twice(world);
        assert!(
            world.run_until(Duration::from_secs(12), healed),
            "seed {seed}: the flock isn't one again"
        );
        let moved = moved(&world) - before;
        // About one move for each of the 300 birds is expected.
        assert!((270..=330).contains(&moved), "seed {seed}: {moved} moves");
        assert_eq!(world.broken(), None, "seed {seed}");
    }
}

/// A flock of three nests with up to 40 birds. A leaving nest gets `leave_for` to hand over its
/// birds.
fn slow_leaver(seed: u64, leave_for: Duration) -> World {
    let config = Config { leave_for, ..Config::default() };
    let mut world = World::with(seed, config);
    for _ in 0..3 {
        world.add_host();
    }
    assert!(
        world.run_until(Duration::from_secs(20), |world| sees_all(world, 3)),
        "some nests haven't joined"
    );
    for name in names(40) {
        world.start(0, &name);
    }
    world.run(Duration::from_secs(2));
    world
}

#[test]
fn a_bird_that_could_not_be_handed_over_ends_before_it_hatches_elsewhere() {
    holds(1..=5, |seed| {
        let mut world = slow_leaver(seed, Duration::from_millis(1));
        let lives = world.hosts_by_bird().len();
        world.leave(2);
        world.run(Duration::from_secs(5));
        let nothing_lost = (world.running().len(), world.hosts_by_bird().len()) == (2, lives);
        world.broken().is_none() && nothing_lost && !world.events.contains_key("abandoned")
    });
}

#[test]
fn one_of_several_nests_with_the_same_name_joins_after_the_previous_one_left() {
    holds(1..=5, |seed| {
        let mut world = slow_leaver(seed, Duration::from_secs(30));
        // Freeze nest 1, so that no bird can move and nest 2 is slow to leave. Leaving then takes
        // longer than a joining nest normally searches for a flock.
        world.freeze(1, Duration::from_secs(4));
        world.leave(2);
        let successors = [(); 2].map(|()| world.add_successor(2, &[0, 1]));
        let one_is_up = |world: &World| {
            let up = successors.iter().filter(|host| world.is_up(**host)).count();
            up == 1 && world.running().len() == 3 && sees_all(world, 3)
        };
        world.run_until(Duration::from_secs(40), one_is_up)
    });
}

#[test]
fn of_nests_that_claim_one_name_at_different_seeds_only_one_ever_comes_up() {
    for stalls in [0, 30] {
        holds(1..=100, |seed| {
            let mut world = slow_leaver(seed, Duration::from_secs(30));
            world.set_stalls(stalls);
            world.leave(2);
            let rivals = [0, 1, 0, 1].map(|seed| world.add_successor(2, &[seed]));
            let mut ids = BTreeSet::new();
            let has_one = world.run_until(Duration::from_secs(40), |world| {
                ids.extend(rivals.iter().filter_map(|&host| Some(world.nest(host)?.id())));
                world.running().len() == 3 && sees_all(world, 3)
            });
            // A nest takes a new ID each time that it loses the name. Without stalls, the winner is
            // up before a loser retries, so there are fewer new IDs than nests.
            let have_paused = stalls > 0 || ids.len() < 2 * rivals.len();
            // The simulator reports a violation if a nest comes up and then loses its name.
            has_one && have_paused && world.broken().is_none()
        });
    }
}

#[test]
fn nests_that_wait_for_their_names_form_no_second_flock() {
    holds(1..=5, |seed| {
        let mut world = slow_leaver(seed, Duration::from_secs(30));
        world.freeze_hard(0, Duration::from_secs(5));
        let successors = [1, 2].map(|host| {
            world.leave(host);
            world.add_successor(host, &[0, 1])
        });
        // Whether a new nest has formed a separate flock: it is up, but doesn't know nest 0. Nest 0
        // never leaves the original flock.
        let is_apart = |world: &World| {
            let stays = world.nest(0).map(|nest| nest.id());
            let knows = |host: &usize| {
                let view = world.nest(*host).map(|nest| nest.view());
                view.zip(stays).is_some_and(|(view, stays)| view.member(stays).is_some())
            };
            let mut up = successors.iter().filter(|&&host| world.is_up(host)).peekable();
            up.peek().is_some() && !up.any(knows)
        };
        let ends = |world: &World| {
            is_apart(world) || (sees_all(world, 3) && successors.iter().all(|&it| world.is_up(it)))
        };
        world.run_until(Duration::from_secs(60), ends) && !is_apart(&world)
    });
}
