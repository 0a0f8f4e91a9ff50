//! Tests of the registry as a whole, with one or several replicas.

mod comparison;
mod converge;
mod laws;
mod ops;
mod retirement;
mod wire;

use std::collections::BTreeSet;

use crate::registry::*;

fn name(text: &str) -> BirdName {
    BirdName::new(text).unwrap()
}

fn registry(id: u64) -> Registry {
    logging(id, 1000)
}

fn logging(id: u64, log_len: usize) -> Registry {
    Registry::new(NestId(id), RegistryConfig { log_len, ..RegistryConfig::default() })
}

/// Returns settings with limits so low that comparing eight names takes many round trips and
/// messages.
fn tight() -> RegistryConfig {
    RegistryConfig {
        log_len: 0,
        message_bytes: 60,
        window_bytes: 120,
        fan_out: 2,
        leaf_records: 1,
        ..RegistryConfig::default()
    }
}

fn start(registry: &mut Registry, text: &str, hlc: u64) -> Change {
    registry.start(&name(text), SpeciesId(1), b"args", 7, Hlc(hlc))
}

fn applied(joined: Joined) -> Vec<Change> {
    match joined {
        Joined::Applied(changes) => changes.collect(),
        other => panic!("{other:?}"),
    }
}

fn sync(from: &Registry, into: &mut Registry) -> Vec<Change> {
    applied(into.join(&from.delta_since(into.vector()).unwrap()))
}

/// Runs a complete comparison, after which `into` knows everything that `from` knows. Returns the
/// changes to `into`.
fn copy(from: &Registry, into: &mut Registry) -> Vec<Change> {
    go_on(from, into, vec![from.opening(false, false)])
}

/// Continues a comparison to its end, starting with the messages in `told`.
fn go_on(from: &Registry, into: &mut Registry, mut told: Vec<Ranges>) -> Vec<Change> {
    let mut all = Vec::new();
    loop {
        let mut wanted = None;
        for ranges in told.drain(..) {
            match into.compare(from.me, &ranges) {
                Compared::Going(changes, next) => {
                    all.extend(changes);
                    wanted = next.or(wanted);
                }
                Compared::Done(changes) => {
                    all.extend(changes);
                    return all;
                }
                other => panic!("{other:?}"),
            }
        }
        told = from
            .ranges(&wanted.expect("the last message of an answer triggers a request"))
            .unwrap();
    }
}

fn status(of: &Registry, short: bool) -> Status {
    let vector = (!short).then(|| of.vector().clone());
    let (known, digest) = (of.vector_digest(), of.digest());
    Status { known, digest, vector, answer: true, wants: true }
}

/// Returns the state that must be equal in synchronized replicas.
fn state(registry: &Registry) -> (BTreeSet<(BirdName, Dot)>, u64, Vector) {
    (live(registry), registry.digest(), registry.vector().clone())
}

fn live(registry: &Registry) -> BTreeSet<(BirdName, Dot)> {
    let records = registry.live.range(0..=u64::MAX);
    records.map(|entry| (name(entry.name), entry.dot)).collect()
}
