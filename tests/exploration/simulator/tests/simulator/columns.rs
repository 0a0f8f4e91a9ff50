//! The scenarios with a table and a view that gain columns.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, PlantedBug, run_column_scenario};

use crate::planted::first_that_shows;
use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--columns"];

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_columns_violates_no_invariant() {
    assert_holds(1, OPTIONS, &run_column_scenario(1, None));
}

#[test]
#[ignore = "long: a scenario twice"]
fn the_seed_of_a_scenario_with_columns_replays_it() {
    let result = run_column_scenario(1, None);
    assert_same(&result.trace, &run_column_scenario(1, None).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_columns_violates_an_invariant() {
    let did = check_all(seeds(6), OPTIONS, |seed| run_column_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "long: planted bugs"]
fn each_check_of_columns_finds_its_bug() {
    for planted in [
        PlantedBug { bug: Bug::StaleColumns, invariant: "I45", seed: 1 },
        PlantedBug { bug: Bug::ForsakenVersions, invariant: "L25", seed: 1 },
        PlantedBug { bug: Bug::RivalBackfills, invariant: "L26", seed: 1 },
    ] {
        first_that_shows(&planted, run_column_scenario);
    }
}
