//! The scenarios with logs and an inbox.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, run_ledger_scenario};

use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--ledgers"];

#[test]
fn a_scenario_with_ledgers_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_ledger_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_same(&result.trace, &run_ledger_scenario(1, None).trace);
}

#[test]
#[ignore = "the bulk of the seeds"]
fn no_scenario_with_ledgers_violates_an_invariant() {
    let did = check_all(seeds(8), OPTIONS, |seed| run_ledger_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "runs many scenarios"]
fn each_check_of_ledgers_finds_its_bug() {
    for (bug, invariant) in [
        (Bug::KeptItems, "I35"),
        (Bug::ForgottenRows, "L18"),
        (Bug::SkippedLateRows, "L18"),
        (Bug::HastyFilter, "L18"),
        (Bug::GoneRows, "L18"),
    ] {
        let broken = |seed| Some((seed, run_ledger_scenario(seed, Some(bug)).broken?));
        let found = (1..=20).filter_map(broken).find(|(_, it)| it.invariant == invariant);
        println!("{bug:?}: {:?}", found.unwrap_or_else(|| panic!("no scenario shows {bug:?}")));
    }
}
