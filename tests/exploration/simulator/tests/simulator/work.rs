//! The scenarios with methods, jobs, views and deploys.

use std::process::Command;

use flock_actix::turmoil::Bug;
use flock_simulator::{BUGS, Counts as _, run_work_scenario};

use crate::planted::first_that_shows;
use crate::runs::{assert_holds, assert_same, check_all, seeds};

const OPTIONS: &[&str] = &["--work"];

#[test]
fn a_scenario_with_work_violates_no_invariant_and_its_seed_replays_it() {
    let result = run_work_scenario(1, None);
    assert_holds(1, OPTIONS, &result);
    assert!(result.did.patches > 0, "{:?}", result.did);
    assert_same(&result.trace, &run_work_scenario(1, None).trace);
}

#[test]
#[ignore = "a further kind of scenario"]
fn a_scenario_with_work_and_little_memory_violates_no_invariant() {
    let result = run_work_scenario(3, None);
    assert_holds(3, OPTIONS, &result);
    assert!(result.did.early_sleeps > 0, "{:?}", result.did);
}

#[test]
#[ignore = "long: the bulk of the seeds"]
fn no_scenario_with_work_violates_an_invariant() {
    // In the last one, a hatch that had failed beyond a partition once stopped its bird in the store.
    let did =
        check_all(seeds(8).chain([1_659_260_952]), OPTIONS, |seed| run_work_scenario(seed, None));
    assert_eq!(did.missing(), [""; 0], "these kinds of events never happened");
}

/// Checks that a scenario finds the bug, and that another process replays that run from its seed.
fn find(bug: Bug) {
    let planted = BUGS.iter().find(|planted| planted.bug == bug).expect("the bug is listed");
    let (seed, result) = first_that_shows(planted, run_work_scenario);
    let words = [&seed.to_string(), "--work", &format!("{bug:?}")];
    let story =
        Command::new(env!("CARGO_BIN_EXE_story")).args(words).output().expect("`story` runs");
    assert_same(&result.trace, &String::from_utf8_lossy(&story.stdout));
    // The test above shows that the low seeds hold without the bug.
    if seed > 8 {
        assert_holds(seed, OPTIONS, &run_work_scenario(seed, None));
    }
}

#[test]
#[ignore = "starts a process"]
fn a_scenario_finds_entries_that_are_not_undone() {
    find(Bug::KeptEntries);
}

#[test]
#[ignore = "long: a planted bug"]
fn a_scenario_finds_jobs_that_run_before_their_commit() {
    find(Bug::EarlyAttempts);
}

#[test]
#[ignore = "long: a planted bug"]
fn a_scenario_finds_rows_of_removed_entries() {
    find(Bug::StaleRows);
}

#[test]
#[ignore = "long: a planted bug"]
fn a_scenario_finds_a_state_that_is_upgraded_twice() {
    find(Bug::MisreadVersions);
}

#[test]
#[ignore = "long: a planted bug"]
fn a_scenario_finds_work_that_never_ends() {
    find(Bug::SoundSleep);
}

#[test]
#[ignore = "long: a planted bug"]
fn a_scenario_finds_a_locked_row_that_delays_other_birds() {
    find(Bug::SharedLocks);
}
