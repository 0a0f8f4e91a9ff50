//! The scenarios with logs and an inbox.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, PlantedBug, run_ledger_scenario};

use crate::planted::first_that_shows;
use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--ledgers"];

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_ledgers_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_ledger_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_same(&result.trace, &run_ledger_scenario(1, None).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_ledgers_violates_an_invariant() {
    let did = check_all(seeds(8), OPTIONS, |seed| run_ledger_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "long: planted bugs"]
fn each_check_of_ledgers_finds_its_bug() {
    for planted in [
        PlantedBug { bug: Bug::KeptItems, invariant: "I35", seed: 1 },
        PlantedBug { bug: Bug::ForgottenRows, invariant: "L18", seed: 1 },
        PlantedBug { bug: Bug::SkippedLateRows, invariant: "L18", seed: 1 },
        PlantedBug { bug: Bug::HastyFilter, invariant: "L18", seed: 1 },
        PlantedBug { bug: Bug::GoneRows, invariant: "L18", seed: 1 },
    ] {
        first_that_shows(&planted, run_ledger_scenario);
    }
}
