//! The scenarios with tables that expect players.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, PlantedBug, run_absence_scenario};

use crate::planted::first_that_shows;
use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--absences"];

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_absences_violates_no_invariant() {
    assert_holds(1, OPTIONS, &run_absence_scenario(1, None));
}

#[test]
#[ignore = "long: a scenario twice"]
fn the_seed_of_a_scenario_with_absences_replays_it() {
    let result = run_absence_scenario(1, None);
    assert_same(&result.trace, &run_absence_scenario(1, None).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_absences_violates_an_invariant() {
    let did = check_all(seeds(6), OPTIONS, |seed| run_absence_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "long: planted bugs"]
fn each_check_of_absences_finds_its_bug() {
    for planted in [
        PlantedBug { bug: Bug::UnseenArrivals, invariant: "I40", seed: 1 },
        PlantedBug { bug: Bug::UncheckedPresence, invariant: "L23", seed: 1 },
    ] {
        first_that_shows(&planted, run_absence_scenario);
    }
}
