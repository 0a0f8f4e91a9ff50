//! Measures simulated nests (only `flock-proto`) with a million names: repairing differences
//! between two nests, and the cost of a hash ring change in a flock of a hundred nests.

use std::time::Duration;

use super::cores::{Cores, Decision};
use flock_proto::{BirdName, Config, RegistryConfig};

use super::replica::Batches;

/// Number of names in which the two registries differ.
const DIFFERING: u64 = 10;

/// The cost of making two registries equal again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repair {
    /// Total size of the registry frames exchanged during the repair, in both directions.
    pub(super) bytes: u64,
    pub(super) frames: u64,
    pub(super) time: Duration,
}

/// Measures the repair of two registries that differ in ten names. To create the difference,
/// registry updates to nest 1 are dropped for a while. Meanwhile, nest 0 starts five birds and
/// stops five others.
pub(super) fn repair(batches: &Batches, log_len: usize) -> Repair {
    let registry = RegistryConfig { log_len, ..RegistryConfig::default() };
    let config = Config { registry, ..Config::default() };
    let mut cores = Cores::of(2, &config);
    let (old, new) = own_names(&cores, DIFFERING as usize / 2);
    for name in &old {
        cores.start(0, name, b"args");
    }
    for at in 0..2 {
        cores.teach(at, &batches.deltas);
    }
    cores.pass(Duration::from_secs(3));
    assert!(cores.are_equal(), "the registries differ");

    cores.deafen(1, true);
    for name in &new {
        cores.start(0, name, b"args");
    }
    for name in &old {
        cores.stop(0, name);
    }
    // Wait until nest 0's requests have timed out. Otherwise their retries would update nest 1, and
    // the registry comparison would have nothing to repair.
    cores.pass(Duration::from_secs(20));
    assert!(!cores.are_equal(), "the registries are equal, although one nest was cut off");
    cores.deafen(1, false);
    cores.traffic = (0, 0);
    let time =
        cores.pass_until("both registries are equal", Duration::from_secs(10), Cores::are_equal);
    let (frames, bytes) = cores.traffic;
    Repair { bytes, frames, time }
}

/// Names that nest 0 owns, so that it can start and stop them without asking another nest.
fn own_names(cores: &Cores, count: usize) -> (Vec<BirdName>, Vec<BirdName>) {
    let view = cores.nest(0).view();
    let all = (0..).filter_map(|n| BirdName::new(&format!("differing-{n}")).ok());
    let mut own = all.filter(|name| view.owner(name.hash64()) == Some(view.me()));
    (own.by_ref().take(count).collect(), own.take(count).collect())
}

/// Measures one nest's CPU time per hash ring change, with all names in its registry. To change the
/// ring, five of the other nests are killed, one at a time.
pub(super) fn ring_changes(
    batches: &Batches,
    nests: usize,
    mut said: impl FnMut(&str),
) -> Vec<Decision> {
    let mut cores = Cores::of(nests, &Config::default());
    said("a hundred nests are up");
    // Give the names only to nest 0, and keep it from replicating them. A hundred registries with a
    // million names each wouldn't fit into memory.
    cores.deafen(0, true);
    cores.teach(0, &batches.deltas);
    cores.pass(Duration::from_secs(3));
    let mut decisions = Vec::new();
    for victim in 1..=5 {
        said("a nest dies");
        let before = cores.nest(0).view().fingerprint();
        cores.kill(victim);
        let changed = |cores: &Cores| {
            let nest = cores.nest(0);
            nest.view().fingerprint() != before && nest.is_settled_everywhere()
        };
        cores.pass_until("the death is known", Duration::from_secs(10), changed);
        decisions.extend(cores.decisions.get(&0).copied());
    }
    decisions
}
