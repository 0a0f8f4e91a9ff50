//! Nests with high network latency between them.

use std::time::Duration;

use flock_tests::{LatencyProxy, Nests, names};

use crate::NEST;
use crate::time::PATIENCE;

/// The one-way network latency.
const DELAY: Duration = Duration::from_millis(200);

#[test]
fn with_200_ms_latency_calls_joins_and_moves_work_and_no_nest_is_declared_dead() {
    let birds = names(100);
    let mut detours = Vec::new();
    let mut nests = Nests::none(NEST);
    for n in 0..3 {
        detours.push(join(&mut nests, n));
    }
    nests.agree();
    nests.start("nest-0", &birds);
    let before = nests.one_life_each(&birds, PATIENCE);
    let callers = ["nest-0", "nest-1", "nest-2"];

    nests.load(&callers, &birds);
    let took = nests.all_answer(&birds, PATIENCE);
    assert_eq!(took.len(), birds.len());
    detours.push(join(&mut nests, 3));
    nests.agree();
    let joined = nests.one_life_each(&birds, PATIENCE);
    let moved: Vec<_> = birds.iter().filter(|bird| joined[*bird] != before[*bird]).collect();
    assert!(!moved.is_empty());
    assert!(
        moved.iter().all(|bird| joined[*bird] == "nest-3"),
        "a bird moved that had no reason to"
    );

    nests.leave("nest-3");
    nests.agree();
    assert_eq!(nests.one_life_each(&birds, PATIENCE), before);
    let load = nests.quiet(&callers);
    println!("{} calls answered", load.answered);
    assert_eq!(load.failed, [""; 0], "of {} calls", load.answered);
    assert!(load.answered > birds.len(), "only {} calls were answered", load.answered);
    assert_eq!(nests.downs(), [""; 0]);
    assert!(detours.iter().all(|latency_proxy| latency_proxy.carried() > 0), "{detours:?}");
}

fn join(nests: &mut Nests, n: usize) -> LatencyProxy {
    let latency_proxy = LatencyProxy::of(DELAY);
    nests.join_by_detour(&format!("nest-{n}"), &latency_proxy);
    latency_proxy
}
