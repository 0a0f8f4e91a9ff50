//! The scenarios with limits, reports and waiters.

use flock_actix::turmoil::Bug;
use flock_simulator::{Counts as _, run_tenant_scenario};

use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--tenants"];

#[test]
fn a_scenario_with_tenants_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_tenant_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_same(&result.trace, &run_tenant_scenario(1, None).trace);
}

#[test]
#[ignore = "the bulk of the seeds"]
fn no_scenario_with_tenants_violates_an_invariant() {
    let did = check_all(seeds(6), OPTIONS, |seed| run_tenant_scenario(seed, None));
    println!("{did:?}");
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

#[test]
#[ignore = "runs many scenarios"]
fn each_check_of_jobs_finds_its_bug() {
    for (bug, invariant) in [
        (Bug::HastyGranter, "I33"),
        (Bug::LeakedSlots, "L16"),
        (Bug::MixedReports, "I34"),
        (Bug::StaleReports, "I34"),
        (Bug::ImpatientWaiters, "L17"),
    ] {
        let broken = |seed| Some((seed, run_tenant_scenario(seed, Some(bug)).broken?));
        let found = (1..=20).filter_map(broken).find(|(_, it)| it.invariant == invariant);
        println!("{bug:?}: {:?}", found.unwrap_or_else(|| panic!("no scenario shows {bug:?}")));
    }
}
