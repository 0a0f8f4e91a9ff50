//! Measures one replica of the registry on its own: memory, bytes on the wire, and how fast it
//! merges operations.

use std::time::{Duration, Instant};

use flock_proto::wire::{Frame, Header, Ops};
use flock_proto::{
    BirdName, Delta, Hlc, Joined, NestId, Registry, RegistryConfig, SpeciesId, Time,
};
use flock_tests::heap;

/// Size of each bird's name and arguments, in bytes. The bench's targets assume these sizes.
const NAME: usize = 24;
const ARGS: usize = 32;

/// Number of start operations in a batch. A nest that starts several hundred thousand birds per
/// second sends about this many at once.
const BATCH: u64 = 1000;

/// Size of the length field in front of each frame.
const PREFIX: usize = 4;

/// Registry operations that start many birds, batched as a real nest would send them.
pub(super) struct Batches {
    pub(super) deltas: Vec<Delta>,
    /// Size of all batches on the wire, including frame headers.
    pub(super) bytes: usize,
    /// The registry that created the operations. It stays in memory on purpose: dropping it would
    /// fragment the heap and skew the measurement.
    _issuer: Registry,
}

/// A name of 24 bytes.
pub(super) fn name(n: u64) -> BirdName {
    let name = BirdName::new(&format!("bird-{n:019}")).expect("the name is valid");
    debug_assert_eq!(name.as_str().len(), NAME);
    name
}

/// Creates the registry operations that start `names` birds. The birds' species is unknown to all
/// nests, so the records are stored but no bird hatches.
pub(super) fn batches(names: u64, origin: NestId, begun: Time) -> Batches {
    let mut registry = Registry::new(origin, RegistryConfig::default());
    let species = SpeciesId::of("dodo");
    let (mut deltas, mut bytes) = (Vec::new(), 0);
    for n in 0..names {
        // Use pseudo-random idempotency keys (`token`) and arguments. Repeated values would
        // compress unrealistically well.
        let token = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let args: [u8; ARGS] = std::array::from_fn(|i| (token >> (i % 8 * 8)) as u8 ^ i as u8);
        // Space the operations 5 µs apart, so that the timestamps within a batch vary
        // realistically.
        let at = Time::from_micros(begun.as_micros() + n * 5);
        registry.start(&name(n), species, &args, token, Hlc::at(at));
        if (n + 1).is_multiple_of(BATCH) || n + 1 == names {
            let Some(delta) = registry.take_delta() else { continue };
            bytes += wire_len(&delta);
            deltas.push(delta);
        }
    }
    Batches { deltas, bytes, _issuer: registry }
}

/// Size of a delta (a batch of operations) on the wire, including the frame header.
fn wire_len(delta: &Delta) -> usize {
    let header = Header { hops: 0, stamp: Hlc(0), author: NestId(1), dest: NestId(2) };
    let frame = Frame::Ops(Ops { delta: delta.clone(), ack: false }).encode(header);
    frame.len() + PREFIX
}

fn joined(deltas: &[Delta]) -> (Registry, usize) {
    let mut registry = Registry::new(NestId(2), RegistryConfig::default());
    let mut changes = 0;
    for delta in deltas {
        match registry.join(delta) {
            // Iterate over the changes like a real nest, so that the measured time includes this
            // work.
            Joined::Applied(changed) => changes += changed.into_iter().count(),
            other => panic!("{other:?}"),
        }
    }
    (registry, changes)
}

/// Bytes of heap memory per name, including all other data of the replica.
pub(super) fn heap_per_name(batches: &Batches) -> f64 {
    let ((registry, _), bytes) = heap::growth(|| joined(&batches.deltas));
    bytes as f64 / registry.len() as f64
}

/// Measures how many start operations a registry merges per second of CPU time, on one thread.
/// Returns the median of three runs, because other processes can slow down a single run.
pub(super) fn joined_per_second(batches: &Batches, names: u64) -> f64 {
    // Keep all replicas until the end. Dropping one would leave a fragmented heap for the next.
    let mut replicas = [(); 3].map(|()| {
        let begun = (Instant::now(), on_core());
        let (registry, changes) = joined(&batches.deltas);
        let took = match (begun.1, on_core()) {
            (Some(begun), Some(ended)) => ended.saturating_sub(begun),
            _ => begun.0.elapsed(),
        };
        assert_eq!(
            (registry.len() as u64, changes as u64),
            (names, names),
            "some operations weren't merged"
        );
        (took, registry)
    });
    replicas.sort_unstable_by_key(|(took, _)| *took);
    let [_, (median, _), _] = replicas;
    names as f64 / median.as_secs_f64()
}

/// CPU time of this thread, as Linux reports it.
fn on_core() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}
