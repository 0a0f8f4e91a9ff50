//! Rules that Flock adds to SWIM.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, Config};

use crate::common::{
    ROSTER, SECOND, await_records, flock, frames, moved, names, nests, none_runs_twice,
};
use crate::seeds::seeded;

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

/// How often foca, the failure detector, passes its news on to three peers.
const GOSSIP_EVERY: Duration = Duration::from_millis(200);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn probes_of_closed_links_detect_a_death_within_a_second(seed: u64) {
        let mut world = flock(seed, 5, &[]);
        world.kill(4);
        assert!(world.run_until(Duration::from_secs(1), |world| know(world, 4, 4)));
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_goodbye_announces_a_leave_at_once(seed: u64) {
        let mut world = flock(seed, 8, &[]);
        let req = world.leave(7);
        let left = |world: &World| matches!(world.answers.get(&req), Some(Answer::Left { .. }));
        assert!(world.run_until(Duration::from_secs(10), left), "seed {seed}");
        // The nest that left keeps its links open for another 10 ms. So within 8 ms, only its
        // goodbye message can tell the other nests that it is gone.
        assert!(world.run_until(Duration::from_millis(8), |world| {
            world
                .running()
                .iter()
                .all(|&host| world.nest(host).is_some_and(|nest| nest.alive().len() == 6))
        }));
    }
);

#[test]
#[ignore = "long: a large flock"]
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

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn all_nests_notice_a_silent_host_within_fifteen_seconds(seed: u64) {
        notice_a_silent_host(seed, 8);
    }
);

seeded!(
    #[test]
    #[ignore = "long: a large flock"]
    #[seeds(1..=3)]
    fn sixty_nests_notice_a_silent_host_within_fifteen_seconds(seed: u64) {
        notice_a_silent_host(seed, 60);
    }
);

/// Nests ping their peers in random order, so the time until the first ping has no short limit.
/// Each of the two limits here fails for at most one seed in a million.
fn notice_a_silent_host(seed: u64, hosts: usize) {
    let Config { swim, refresh_every, .. } = Config::default();
    // On average, one peer pings the host in each period. That none does in 14 periods has a
    // probability of at most e^-14. The ping has failed one period later.
    let suspected_within = (14 + 1) * swim.ping_every;
    // Each round of gossip reaches three peers of each nest that knows. So four rounds inform
    // most of 60 nests, and each further one leaves e^-3 of the rest: after six, 60 * e^-18.
    let gone_within = swim.suspect_for + (4 + 6) * GOSSIP_EVERY + refresh_every;
    assert!(suspected_within + gone_within <= 15 * SECOND, "the manual states this time");

    let mut world = crowd(seed, hosts, 100);
    world.run(10 * SECOND);
    let last = hosts - 1;
    let silent = world.nest(last).expect("the host runs a nest").id();
    world.cut(&[last], &Vec::from_iter(0..last));
    let cut_at = world.elapsed();
    while !nests(&world).any(|nest| nest.suspects().iter().any(|(id, _)| *id == silent)) {
        assert!(world.elapsed() - cut_at < suspected_within, "nobody suspects the host");
        world.run(Duration::from_millis(10));
    }
    assert!(
        world.run_until(gone_within, |world| know(world, last, hosts - 1)),
        "it is still a member"
    );
}

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_nest_that_others_can_reach_is_not_suspected(seed: u64) {
        let mut world = flock(seed, 5, &[]);
        world.cut_pair(0, 1);
        let suspected = |world: &World| {
            (0..5).any(|host| world.nest(host).is_some_and(|nest| !nest.suspects().is_empty()))
        };
        assert!(!world.run_until(Duration::from_secs(20), suspected));
    }
);

#[test]
fn the_traffic_of_an_idle_nest_does_not_grow_with_the_flock() {
    [3, 5, 20].into_iter().for_each(assert_little_idle_traffic);
}

#[test]
#[ignore = "a large flock"]
fn the_traffic_of_an_idle_nest_is_no_more_among_forty() {
    assert_little_idle_traffic(40);
}

fn assert_little_idle_traffic(nests: usize) {
    let mut world = crowd(1, nests, 100);
    world.run(Duration::from_secs(10));
    let before = world.frames;
    world.run(Duration::from_secs(20));
    let each = 20 * nests as u64;
    assert!(world.frames.0 - before.0 <= 10 * each, "frames of {nests} nests");
    assert!(world.frames.1 - before.1 <= 1000 * each, "bytes of {nests} nests");
}

seeded!(
    #[test]
    #[ignore = "long: a large flock"]
    #[seeds(1..=2)]
    fn a_mass_join_sends_each_nest_a_bounded_number_of_member_updates(seed: u64) {
        let world = crowd(seed, 40, 0);
        assert!(frames(&world, ROSTER).0 < 40 * 39 * 5);
    }
);

#[test]
#[ignore = "long: a large flock"]
fn a_mass_join_does_not_publish_links_that_are_still_being_opened() {
    let mut world = crowd(1, 80, 0);
    world.run(3 * SECOND);
    assert_eq!(world.events.get("missing links"), None);
    // A link that stays missing is published.
    world.firewall_pair(0, 1);
    assert!(world.run_until(10 * SECOND, |world| world.events.contains_key("missing links")));
}

seeded!(
    #[test]
    #[seeds(1..=40, few = 2)]
    fn a_joining_nest_whose_first_link_breaks_forms_no_second_flock(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        world.kill(0);
        world.run(Duration::from_secs(3));
        world.set_seeds(Vec::new());
        let host = world.add_host();
        let heard = |world: &World| world.nest(host).is_some_and(|nest| nest.known_nests() > 1);
        assert!(
            world.run_until(Duration::from_secs(1), heard),
            "seed {seed}: the nest has met no other"
        );
        world.break_link(host, 1);
        assert!(world.run_until(Duration::from_secs(5), |world| world.is_up(host)), "seed {seed}");
        let view = world.nest(host).map(|nest| nest.view().members().len());
        assert_eq!(view, Some(3), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=3, few = 1)]
    fn a_joining_nest_receives_old_cards_too(seed: u64) {
        let mut world = flock(seed, 5, &[]);
        world.kill(4);
        world.run(Duration::from_secs(3));
        world.add_host();
        world.run(Duration::from_secs(10));
        assert!(nests(&world).map(|nest| nest.cards_digest()).collect::<BTreeSet<_>>().len() == 1);
    }
);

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

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn an_unstable_connection_between_two_nests_moves_no_bird(seed: u64) {
        for span in [Duration::from_millis(1500), Duration::from_secs(8)] {
            assert!(flaps(seed, |world| world.cut_pair(0, 1), span), "seed {seed}, {span:?}");
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_nest_that_refuses_only_one_other_is_not_declared_dead(seed: u64) {
        assert!(flaps(seed, |world| world.firewall_pair(0, 1), Duration::from_secs(3)));
    }
);

seeded!(
    #[test]
    #[seeds(1..=3, few = 1)]
    fn nests_dial_lost_members_until_a_long_partition_ends(seed: u64) {
        let mut world = flock(seed, 5, &[]);
        world.cut(&[3, 4], &[0, 1, 2]);
        world.run(Duration::from_secs(60));
        world.heal();
        assert!(world.run_until(Duration::from_secs(8), |world| sees_all(world, 5)));
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_restarted_nest_replaces_its_previous_incarnation_at_once(seed: u64) {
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
        assert!(world.run_until(Duration::from_secs(1), replaced));
    }
);

seeded!(
    /// Invariant L5: when a partition heals, a bird moves at most once. In this test, both sides run an
    /// instance of every bird. Once the partition heals, one of the two instances is on the wrong nest
    /// and must move.
    #[test]
    #[ignore = "long: a large flock"]
    #[seeds(1..=5)]
    fn a_heal_moves_no_bird_twice(seed: u64) {
        let birds = names(300);
        let mut world = flock(seed, 10, &birds);
        await_records(&mut world, birds.len());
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
);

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

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn a_bird_that_could_not_be_handed_over_ends_before_it_hatches_elsewhere(seed: u64) {
        let mut world = slow_leaver(seed, Duration::from_millis(1));
        let instances = world.hosts_by_bird().len();
        world.leave(2);
        world.run(Duration::from_secs(5));
        let nothing_lost = (world.running().len(), world.hosts_by_bird().len()) == (2, instances);
        assert!(
            world.broken().is_none() && nothing_lost && !world.events.contains_key("abandoned")
        );
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn one_of_several_nests_with_the_same_name_joins_after_the_previous_one_left(seed: u64) {
        let mut world = slow_leaver(seed, Duration::from_secs(30));
        // Freeze nest 1, so that no bird can move and nest 2 is slow to leave. Leaving then takes
        // longer than a joining nest normally searches for a flock.
        world.freeze_hard(1, Duration::from_secs(4));
        world.leave(2);
        // A nest gives up at once if its name belongs to one that stays. So the news of the leave
        // must reach the seed first, which takes up to 2.1 ms.
        world.run(Duration::from_millis(3));
        let successors = [(); 2].map(|()| world.add_successor(2, &[0, 1]));
        let one_is_up = |world: &World| {
            let up = successors.iter().filter(|host| world.is_up(**host)).count();
            up == 1 && world.running().len() == 3 && sees_all(world, 3)
        };
        assert!(world.run_until(Duration::from_secs(40), one_is_up));
    }
);

seeded!(
    #[test]
    #[seeds(1..=100, few = 2)]
    fn of_nests_that_claim_one_name_at_different_seeds_only_one_ever_comes_up(seed: u64) {
        for stalls in [0, 30] {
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
            assert!(has_one && have_paused && world.broken().is_none(), "stalls: {stalls}");
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=5, few = 2)]
    fn nests_that_wait_for_their_names_form_no_second_flock(seed: u64) {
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
            is_apart(world)
                || (sees_all(world, 3)
                    && successors.iter().all(|&successor| world.is_up(successor)))
        };
        assert!(world.run_until(Duration::from_secs(60), ends) && !is_apart(&world));
    }
);
