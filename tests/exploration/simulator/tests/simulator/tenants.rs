//! The scenarios with limits, reports and waiters.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, PlantedBug, run_tenant_scenario};

use crate::planted::first_that_shows;
use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--tenants"];

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_tenants_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_tenant_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_same(&result.trace, &run_tenant_scenario(1, None).trace);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_tenants_violates_an_invariant() {
    let did = check_all(seeds(6), OPTIONS, |seed| run_tenant_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "long: planted bugs"]
fn each_check_of_jobs_finds_its_bug() {
    for planted in [
        PlantedBug { bug: Bug::HastyGranter, invariant: "I33", seed: 1 },
        PlantedBug { bug: Bug::LeakedSlots, invariant: "L16", seed: 1 },
        PlantedBug { bug: Bug::MixedReports, invariant: "I34", seed: 1 },
        PlantedBug { bug: Bug::StaleReports, invariant: "I34", seed: 1 },
        PlantedBug { bug: Bug::ImpatientWaiters, invariant: "L17", seed: 1 },
    ] {
        first_that_shows(&planted, run_tenant_scenario);
    }
}
