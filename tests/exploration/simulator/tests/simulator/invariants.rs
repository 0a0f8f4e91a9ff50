//! The scenarios with starts, stops, calls and feeds.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::OnceLock;

use flock_simulator::{
    Counts as _, ScenarioResult, Tally, run_scenario, run_with_dead_connections, run_with_key,
    run_with_lingering_birds,
};

use crate::runs::{assert_holds, assert_same, check_all, seeds};

/// Seeds that once violated an invariant. After changes to the scenario generator, a seed may no
/// longer produce its original scenario. We keep the seeds anyway, because they are cheap to run.
const ONCE_BROKEN: &[u64] = &[
    2,
    22,
    23,
    38,
    45,
    57,
    67,
    84,
    90,
    161,
    311,
    342,
    1_798_305_763,
    1_798_305_890,
    1_798_305_959,
    1_798_305_965,
    1_798_305_997,
    1_798_306_388,
    1_798_306_539,
];

/// The result of a scenario without a key. Several tests need the low seeds, so those run once.
fn scenario(seed: u64) -> ScenarioResult {
    static RESULTS: [OnceLock<ScenarioResult>; 40] = [const { OnceLock::new() }; _];
    match usize::try_from(seed).ok().and_then(|seed| RESULTS.get(seed)) {
        Some(result) => result.get_or_init(|| run_scenario(seed)).clone(),
        None => run_scenario(seed),
    }
}

#[test]
fn the_first_scenario_with_a_store_violates_no_invariant() {
    assert_holds(2, &[], &scenario(2));
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_violates_an_invariant() {
    let seeds: BTreeSet<_> = seeds(4).chain(ONCE_BROKEN.iter().copied()).collect();
    let did = check_all(seeds.into_iter(), &[], scenario);
    assert_eq!(did.missing(), [] as [&str; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_birds_that_stay_awake_violates_no_invariant() {
    let result = run_with_lingering_birds(2);
    assert_holds(2, &["--awake"], &result);
    let did = result.did;
    assert!(did.lost_changes > 0 && did.freezes > 0 && did.unnoticed_writes > 0, "{did:?}");
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_birds_that_stay_awake_violates_an_invariant() {
    check_all(seeds(8), &["--awake"], run_with_lingering_birds);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_a_key_violates_an_invariant_and_traces_are_reproducible() {
    let mut all = Tally::default();
    let mut one = None;
    // In the last two, the name of a deleted bird is reused beyond a partition, while a call or the
    // deletion is still open.
    for seed in seeds(3).chain([1_356_012, 435_615_463]) {
        let result = run_with_key(seed);
        assert_holds(seed, &["--keyed"], &result);
        all.add(&result.did);
        if seed == 2 {
            one = Some(result.trace);
        }
    }
    assert!(all.calls > 0 && all.moves > 0 && all.recoveries > 0 && all.partitions > 0, "{all:?}");
    let one = one.unwrap_or_else(|| run_with_key(2).trace);
    let again = run_with_key(2).trace;
    assert_same(&one, &again);
    let plain = scenario(2).trace;
    let sent =
        |trace: &str| trace.lines().rev().find(|line| line.contains("sent ")).map(str::to_owned);
    assert_ne!(sent(&one), sent(&plain), "the links aren't encrypted");
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn a_scenario_finds_nests_that_keep_using_dead_connections() {
    // The search starts at a seed that shows the bug. If the scenarios change, it may take longer.
    let broken = (11..40).chain(2..11).find_map(|seed| {
        let broken =
            run_with_dead_connections(seed).broken.filter(|broken| broken.invariant == "L4")?;
        Some((seed, broken))
    });
    let (seed, _) = broken.expect("no scenario showed the planted bug");
    println!("seed {seed} shows the planted bug");
    assert_eq!(scenario(seed).broken, None, "seed {seed} fails without the planted bug, too");
}

#[test]
#[ignore = "starts a process"]
fn the_same_seed_gives_the_same_trace() {
    let here = scenario(3).trace;
    // Run scenario 3 again on another thread, right after scenario 4. Neither the thread nor the
    // earlier scenario may affect the trace.
    let again = std::thread::spawn(|| (run_scenario(4).trace, run_scenario(3).trace));
    let process = Command::new(env!("CARGO_BIN_EXE_story")).arg("3").output();
    let process = process.expect("cannot run the program `story`");
    let (other, again) = again.join().expect("the scenario panicked");
    assert_same(&here, &again);
    let process = String::from_utf8_lossy(&process.stdout);
    assert_same(&here, &process);
    assert_ne!(other, here);
}
