//! The scenarios with state in memory.

use flock_simulator::{Counts as _, run_heal_scenario};

use crate::runs::{assert_holds, check_all, seeds};

const OPTIONS: &[&str] = &["--heals"];

#[test]
fn a_scenario_with_heals_violates_no_invariant() {
    // With this seed, calls reach stale instances during the heal.
    assert_holds(5, OPTIONS, &run_heal_scenario(5));
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_heals_violates_an_invariant() {
    let did = check_all(seeds(6), OPTIONS, run_heal_scenario);
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}
