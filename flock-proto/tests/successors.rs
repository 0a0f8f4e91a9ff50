//! Who gets the reminders of a bird that was replaced while its nest was cut off.
//!
//! The logs are short here, so that nest must compare registries, and doesn't learn what has happened.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName, Config};

use crate::common::{SECOND, answer, flock_on, name, names};
use crate::seeds::seeded;

const LOG: usize = 8;

/// Time for the nests to notice a cut or its end.
const NOTICED: Duration = Duration::from_secs(20);

const DUE: Duration = Duration::from_secs(120);

/// A flock of three nests.
struct Scene {
    world: World,
    bird: BirdName,
}

impl Scene {
    fn new(seed: u64) -> Self {
        let mut config = Config::default();
        config.registry.log_len = LOG;
        let mut world = World::with(seed, config);
        world.set_on_demand();
        Self { world: flock_on(world, 3, &[]), bird: name("room") }
    }

    fn isolate(&mut self, host: usize) {
        self.world.cut(&[host], &[(host + 1) % 3, (host + 2) % 3]);
    }

    /// Retries, because the simulator makes some new birds fail to hatch.
    fn start(&mut self, host: usize) {
        assert!((0..20).any(|_| {
            let req = self.world.start(host, &self.bird);
            matches!(answer(&mut self.world, req), Some(Answer::Started { .. }))
        }));
        self.world.run(SECOND);
    }

    fn call(&mut self, host: usize) {
        self.world.call(host, &self.bird);
        self.world.run(3 * SECOND);
    }

    /// Lets the bird set a reminder on a nest that is cut off.
    fn remind(&mut self, host: usize, then_sleeps: bool) {
        self.world.run(NOTICED);
        self.call(host);
        let req = self.world.remind(host, &self.bird, &name("rent"), DUE, Duration::ZERO);
        assert_eq!(answer(&mut self.world, req), Some(Answer::Stored));
        if then_sleeps {
            self.world.idle(host, &self.bird);
        }
    }

    /// Overflows the logs on the side of this host, and heals the cut. Returns whether the reminder fires.
    fn fires_after_heal(mut self, host: usize) -> bool {
        for other in names(4 * LOG) {
            self.world.start(host, &other);
            self.world.run(SECOND / 10);
        }
        self.world.heal();
        self.world.run_until_converged(DUE);
        assert_eq!(self.world.broken(), None);
        !self.world.reminded.is_empty()
    }
}

seeded!(
    #[test]
    #[seeds(1..=12, few = 2)]
    fn the_winner_of_a_conflict_inherits_whether_or_not_the_loser_still_runs(seed: u64) {
        let mut scene = Scene::new(seed);
        scene.isolate(2);
        scene.world.run(NOTICED);
        scene.start(0);
        scene.start(2);
        scene.isolate(0);
        scene.remind(0, seed.is_multiple_of(2));
        scene.world.mend(1, 2);
        scene.world.run(NOTICED);
        scene.call(2);
        assert!(scene.fires_after_heal(2), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=12, few = 2)]
    fn a_bird_that_is_started_after_a_stop_inherits_nothing(seed: u64) {
        let mut scene = Scene::new(seed);
        scene.start(0);
        scene.isolate(0);
        scene.remind(0, seed.is_multiple_of(2));
        let req = scene.world.stop(1, &scene.bird);
        assert_eq!(answer(&mut scene.world, req), Some(Answer::Stopped));
        scene.start(1);
        assert!(!scene.fires_after_heal(1), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=12, few = 2)]
    fn a_bird_that_is_called_after_an_idle_end_inherits(seed: u64) {
        let mut scene = Scene::new(seed);
        scene.world.run(NOTICED);
        scene.call(0);
        let owner = scene.world.hosts_by_bird()[&scene.bird][0];
        let other = (owner + 1) % 3;
        scene.isolate(other);
        scene.world.idle(owner, &scene.bird);
        scene.remind(other, seed.is_multiple_of(2));
        scene.call(owner);
        assert!(scene.fires_after_heal(owner), "seed {seed}");
    }
);
