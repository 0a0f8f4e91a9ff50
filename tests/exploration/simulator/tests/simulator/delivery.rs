//! The scenarios in which each cast must arrive once and in order.

use flock_simulator::{Counts as _, run_delivery_scenario};

use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--delivery"];

#[test]
fn a_scenario_of_delivery_violates_no_invariant() {
    assert_holds(1, OPTIONS, &run_delivery_scenario(1));
}

#[test]
#[ignore = "long: a scenario twice"]
fn the_seed_of_a_scenario_of_delivery_replays_it() {
    assert_same(&run_delivery_scenario(1).trace, &run_delivery_scenario(1).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_of_delivery_violates_an_invariant() {
    let did = check_all(seeds(12), OPTIONS, run_delivery_scenario);
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}
