//! Memory use of a registry after many birds were started and stopped.

use flock_proto::{
    BirdName, Cause, Hlc, Joined, NestId, Registry, RegistryConfig, SpeciesId, Vector,
};
use flock_tests::heap::{Counted, growth};

#[global_allocator]
static HEAP: Counted = Counted;

const LOG: usize = 256;
/// Number of birds that exist at the same time.
const ALIVE: u64 = 1000;

/// Starts and stops this many birds in one replica of the registry, and sends the operations to
/// another replica. No bird is left at the end.
fn come_and_go(birds: u64) -> [Registry; 2] {
    let config = RegistryConfig { log_len: LOG, ..RegistryConfig::default() };
    let [mut one, mut other] = [1, 2].map(|id| Registry::new(NestId(id), config));
    let name = |n: u64| BirdName::new(&format!("bird-{n:09}")).expect("the name is valid");
    for n in 0..birds + ALIVE {
        if n < birds {
            one.start(&name(n), SpeciesId::of("dodo"), &[7; 32], n, Hlc(n));
        }
        if n >= ALIVE {
            one.remove(&name(n - ALIVE), Cause::Stopped).expect("the bird exists");
        }
        // Replicate regularly, before the first replica drops the operations from its log.
        if n % 64 == 63 || n + 1 == birds + ALIVE {
            let delta = one.take_delta().expect("there are new operations");
            assert!(matches!(other.join(&delta), Joined::Applied(_)));
        }
    }
    [one, other]
}

#[test]
fn a_registry_does_not_grow_by_birds_that_were_stopped() {
    let (few, base) = growth(|| come_and_go(2 * ALIVE));
    let (many, bytes) = growth(|| come_and_go(100_000));
    for registry in &many {
        assert_eq!((registry.len(), registry.vector().len(), registry.digest()), (0, 1, 0));
        assert_eq!(
            registry.delta_since(&Vector::new()),
            None,
            "the log must not reach back to the first operation"
        );
    }
    assert!(base > 0 && bytes <= base, "{bytes} bytes after many birds, {base} bytes after few");
    drop(few);
}
