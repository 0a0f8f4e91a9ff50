//! The scenarios with more calls than the store can take.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, PlantedBug, run_rush_scenario};

use crate::planted::first_that_shows;
use crate::runs::{check_all, seeds};

#[test]
#[ignore = "long: each scenario has thousands of birds"]
fn a_rush_is_shed_and_no_refused_call_has_an_effect() {
    // The fixed seed overflows the event buffer of a joining nest.
    let seeds = seeds(1).chain([928_272_853]);
    let did = check_all(seeds, &["--rush"], |seed| run_rush_scenario(seed, None));
    assert_eq!(did.missing(), [""; 0]);
}

#[test]
#[ignore = "long: each scenario has thousands of birds"]
fn a_repeat_that_is_refused_is_found() {
    let planted = PlantedBug { bug: Bug::ShedRepeats, invariant: "I36", seed: 1 };
    first_that_shows(&planted, run_rush_scenario);
}
