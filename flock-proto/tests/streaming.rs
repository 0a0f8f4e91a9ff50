//! A new nest receives a large registry while other nests keep changing it.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Answer, BirdName, Config, RegistryConfig, ReqId};

use crate::common::{flock_on, name, names, nests};
use crate::seeds::seeded;

const BIRDS: usize = 3000;

/// Settings that force a slow transfer of the whole registry. The operation log is so short that a
/// new nest can't catch up by replaying it. Messages are so small that the transfer takes more than
/// a hundred round trips.
fn slow_streams() -> Config {
    let registry = RegistryConfig {
        log_len: 32,
        message_bytes: 1024,
        window_bytes: 2048,
        ..RegistryConfig::default()
    };
    Config { registry, ..Config::default() }
}

fn count(world: &World, host: usize) -> usize {
    world.nest(host).map_or(0, |nest| nest.count())
}

fn all_equal(world: &World) -> bool {
    let mut digests = nests(world).map(|nest| nest.registry_digest());
    let first = digests.next();
    digests.all(|digest| Some(digest) == first)
}

fn known(world: &World, host: usize) -> BTreeSet<BirdName> {
    let all = world.nest(host).map(|nest| nest.page(None, usize::MAX)).unwrap_or_default();
    all.into_iter().map(|bird| bird.name).collect()
}

fn done(world: &World, asked: &[(ReqId, BirdName)]) -> BTreeSet<BirdName> {
    let is_done = |req: &ReqId| {
        matches!(world.answers.get(req), Some(Answer::Started { .. } | Answer::Stopped))
    };
    asked.iter().filter(|(req, _)| is_done(req)).map(|(_, name)| name.clone()).collect()
}

/// Adds a third nest to a flock with many birds, while users start and stop birds. Returns an error
/// if the registries or birds are wrong at the end.
fn tell(seed: u64) -> Result<(), String> {
    let mut world = flock_on(World::with(seed, slow_streams()), 2, &[]);
    for name in names(BIRDS) {
        world.start(0, &name);
    }
    world.run(Duration::from_secs(10));
    let before = known(&world, 0);
    assert!(before.len() > BIRDS * 9 / 10, "only some first hatches fail");

    let fresh = world.add_host();
    let (mut starts, mut stops) = (Vec::new(), Vec::new());
    let (mut amid, mut old) = (0, before.iter().cloned());
    for n in 0..1000 {
        world.run(Duration::from_millis(2));
        // Counts the requests made while the registry is being transferred.
        let half = (1..before.len() * 9 / 10).contains(&count(&world, fresh));
        amid += usize::from(half);
        let name = name(&format!("late-{n}"));
        starts.push((world.start(n % 2, &name), name));
        if n % 2 == 0
            && let Some(name) = old.next()
        {
            stops.push((world.stop((n / 2) % 2, &name), name));
        }
    }
    world.run(Duration::from_secs(20));
    if let Some(broken) = world.broken() {
        return Err(format!("{broken:?}"));
    }
    if !all_equal(&world) {
        return Err("registries differ".into());
    }

    let (started, stopped) = (done(&world, &starts), done(&world, &stops));
    if started.len() <= 900 || stopped.len() <= 450 {
        return Err(format!("only {} starts and {} stops succeeded", started.len(), stopped.len()));
    }
    let now = known(&world, fresh);
    let asked: BTreeSet<_> = stops.into_iter().map(|(_, name)| name).collect();
    let mut kept = before.difference(&asked);
    if started.difference(&now).next().is_some() || kept.any(|name| !now.contains(name)) {
        return Err("a start was lost".into());
    }
    if stopped.intersection(&now).next().is_some() {
        return Err("a stop was lost".into());
    }
    // The test is meaningful only if enough birds were started during the transfer.
    assert!(amid >= 20, "only {amid} starts came during the transfer");
    let moved = world.hosts_by_bird().into_values().filter(|at| *at == [fresh]).count();
    assert!(moved > BIRDS / 6, "only {moved} birds moved meanwhile");
    Ok(())
}

seeded!(
    #[test]
    #[seeds(1..=5, few = 1)]
    fn a_new_nest_receives_a_registry_that_changes_meanwhile(seed: u64) {
        assert_eq!(tell(seed), Ok(()), "seed {seed}");
    }
);
