//! The scenarios with a new type of state that is deployed and rolled back under load.

use flock_simulator::{Counts as _, Mistake, run_deploy_scenario};

use crate::runs::{assert_holds, check_all, seeds};

const OPTIONS: &[&str] = &["--deploys"];

#[test]
fn nobody_notices_a_deploy_or_its_rollback() {
    let result = run_deploy_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert_eq!(result.did.missing(), [""; 0]);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_deploys_violates_an_invariant() {
    println!("{:?}", check_all(seeds(8), OPTIONS, |seed| run_deploy_scenario(seed, None)));
}

#[test]
#[ignore = "long: planted mistakes"]
fn each_check_finds_its_mistake() {
    for (mistake, invariant) in [
        (Mistake::StoresNewValues, "L14"),
        (Mistake::FillsOwnView, "L15"),
        (Mistake::CreditsTwice, "I32"),
        (Mistake::RunsTwice, "I31"),
    ] {
        let broken = run_deploy_scenario(1, Some(mistake)).broken;
        println!("{mistake:?}: {broken:?}");
        assert_eq!(broken.map(|violation| violation.invariant), Some(invariant));
    }
}
