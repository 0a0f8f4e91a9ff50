//! Races between nests that claim one name.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::World;

use crate::common::flock;
use crate::seeds::seeded;

/// Nests of one name, and those of them that have been up.
struct Race {
    world: World,
    rivals: Vec<usize>,
    joined: BTreeSet<usize>,
    /// The host whose name the rivals claim.
    name: usize,
}

impl Race {
    /// A race for a name that is free in a flock of two.
    fn for_a_free_name(seed: u64) -> Self {
        let mut world = flock(seed, 2, &[]);
        let name = world.add_empty_host(0);
        Self { world, rivals: Vec::new(), joined: BTreeSet::new(), name }
    }

    /// A race for the name of the member on host 1.
    fn against_a_member(seed: u64, nests: usize) -> Self {
        Self { world: flock(seed, nests, &[]), rivals: vec![1], joined: [1].into(), name: 1 }
    }

    fn add_rival(&mut self, seed: usize) -> usize {
        let host = self.world.add_successor(self.name, &[seed]);
        self.rivals.push(host);
        host
    }

    /// Starts a nest with another name. At first it knows no member, so it accepts any peer.
    fn add_newcomer(&mut self) -> usize {
        let name = self.world.add_empty_host(0);
        self.world.add_successor(name, &[0])
    }

    fn run(&mut self, span: Duration) {
        self.world.run_until(span, |world| {
            self.joined.extend(self.rivals.iter().filter(|&&host| world.is_up(host)));
            false
        });
    }

    /// Asserts that one rival has joined and is a member, and that the others have given up.
    #[track_caller]
    fn has_one_winner(mut self, case: &str) {
        self.run(Duration::from_secs(15));
        assert_eq!(self.joined.len(), 1, "{case}: hosts {:?} have joined", self.joined);
        self.world.run_until_converged(Duration::ZERO);
        assert_eq!(self.world.broken(), None, "{case}");
        self.rivals.retain(|&host| self.world.nest(host).is_some());
        assert_eq!(self.rivals, Vec::from_iter(self.joined), "{case}");
    }
}

seeded!(
    /// As on an overloaded machine: the first nest pauses at some step of its join, perhaps with all
    /// confirmations on their way, and a handshake that knew nothing of it lets the second one in.
    #[test]
    #[seeds(1..=3, few = 1)]
    fn one_nest_joins_whenever_a_handshake_lets_its_namesake_in(seed: u64) {
        for step in 0..120 {
            let mut race = Race::for_a_free_name(seed);
            let first = race.add_rival(0);
            let mut steps = 0..step;
            race.world.run_until(Duration::from_secs(5), |_| steps.next().is_none());
            race.world.freeze_hard(first, Duration::from_millis(300));
            race.world.skip_name_checks(Duration::from_millis(100));
            race.add_rival(1);
            race.has_one_winner(&format!("seed {seed}, step {step}"));
        }
    }
);

seeded!(
    #[test]
    #[seeds(1..=200, few = 2)]
    fn one_of_four_namesakes_joins_although_frames_stall_and_handshakes_check_nothing(seed: u64) {
        let mut race = Race::for_a_free_name(seed);
        race.world.set_stalls(30);
        race.world.skip_name_checks(Duration::from_secs(1));
        for seed in [0, 1, 0, 1] {
            race.add_rival(seed);
        }
        race.has_one_winner(&format!("seed {seed}"));
    }
);

seeded!(
    #[test]
    #[seeds(1..=100, few = 2)]
    fn a_namesake_of_a_member_does_not_get_in_through_a_joining_nest(seed: u64) {
        let mut race = Race::against_a_member(seed, 3);
        // The newcomer's gossip replaces the member, until that has taken a greater ID.
        race.world.note_partition();
        race.world.freeze_hard(1, Duration::from_secs(seed % 3));
        let newcomer = race.add_newcomer();
        race.add_rival(newcomer);
        race.has_one_winner(&format!("seed {seed}"));
    }
);

seeded!(
    #[test]
    #[seeds(1..=100, few = 2)]
    fn one_of_the_namesakes_that_come_through_joining_nests_gets_a_free_name(seed: u64) {
        let mut race = Race::for_a_free_name(seed);
        race.world.note_partition();
        race.world.set_stalls(30);
        race.add_rival(1);
        for _ in 0..2 {
            race.run(Duration::from_millis(seed % 20 * 10));
            let newcomer = race.add_newcomer();
            race.add_rival(newcomer);
        }
        race.has_one_winner(&format!("seed {seed}"));
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn namesakes_that_have_joined_on_two_sides_of_a_partition_stop_replacing_each_other(seed: u64) {
        let mut world = flock(seed, 3, &[]);
        world.cut(&[0, 1], &[2, 3]);
        let twin = world.add_successor(1, &[2]);
        assert!(world.run_until(Duration::from_secs(15), |world| world.is_up(twin)), "seed {seed}");
        world.heal();
        let [early, late] = [(); 2].map(|()| {
            world.run(Duration::from_secs(20));
            [0, 2].map(|host| {
                world.nest(host).map(|nest| {
                    Vec::from_iter(nest.view().members().iter().map(|member| member.id))
                })
            })
        });
        assert_eq!(world.broken(), None, "seed {seed}");
        assert_eq!((&early, &early[0]), (&late, &late[1]), "seed {seed}");
        assert_eq!(late[0].as_ref().map(Vec::len), Some(3), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn a_member_keeps_its_name_through_a_pause_that_closes_its_links(seed: u64) {
        let mut race = Race::against_a_member(seed, 2);
        race.world.freeze_hard(1, Duration::from_secs(3));
        race.add_rival(0);
        race.has_one_winner(&format!("seed {seed}"));
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn the_name_of_a_dead_member_is_free_as_soon_as_its_death_is_known(seed: u64) {
        for (is_silent, within) in [(false, 1), (true, 8)] {
            let mut world = flock(seed, 4, &[]);
            if is_silent {
                world.cut(&[3], &[0, 1, 2, 4]);
            }
            world.kill(3);
            let successor = world.add_successor(3, &[0]);
            let joins =
                world.run_until(Duration::from_secs(within), |world| world.is_up(successor));
            assert!(joins, "seed {seed}, silent: {is_silent}, {:?}", world.broken());
        }
    }
);
