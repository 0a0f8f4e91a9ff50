//! Proves that the check of each invariant can fail: a planted bug must violate it in a random
//! scenario that passes without the bug.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_proto::sim::{Broken, Kind, Script, Story, perform, plan, shrink};
use flock_proto::{Bug, plant};

/// Each bug, the invariant that it violates, and the kind of scenario that shows it soonest.
const BUGS: [(Bug, &str, Kind); 22] = [
    (Bug::StoppedClocks, "I1", Kind::Rough),
    (Bug::CountedRing, "I2", Kind::Restless),
    (Bug::SelfishRing, "I3", Kind::Restless),
    (Bug::DroppedLoser, "I4", Kind::Rough),
    (Bug::OneHolder, "I6", Kind::Restless),
    (Bug::ForgottenCalls, "I7", Kind::Rough),
    (Bug::ReusedCallIds, "I8", Kind::Restless),
    (Bug::LowFences, "I11", Kind::Rough),
    (Bug::ForgottenCrashes, "I12", Kind::Restless),
    (Bug::NoHopLimit, "I13", Kind::Restless),
    (Bug::UnansweredSuspicion, "I14", Kind::Restless),
    (Bug::EarlyDeparts, "I15", Kind::Restless),
    (Bug::UnheldJoiner, "I16", Kind::Restless),
    (Bug::ForgottenStates, "I17", Kind::Restless),
    (Bug::HastyShares, "I18", Kind::Restless),
    (Bug::NoQuorum, "I19", Kind::Rough),
    (Bug::IgnoredLabels, "I20", Kind::Restless),
    (Bug::OlderIncarnations, "L1", Kind::Rough),
    (Bug::LivingLosers, "L3", Kind::Rough),
    (Bug::DeafLinks, "L4", Kind::Smooth),
    (Bug::DeafShares, "L6", Kind::Restless),
    (Bug::IdleDeletes, "L7", Kind::Demand),
];

fn violation(seed: u64, kind: Kind, bug: Option<Bug>) -> Option<Broken> {
    let seconds = if kind == Kind::Restless { 30 } else { 60 };
    let script = plan(Story { seed, kind, nests: 5, names: 24, seconds });
    plant(bug);
    let result = perform(&script, Some(Duration::from_secs(seconds.into())));
    plant(None);
    result.broken
}

/// How many of the first bugs are searched for without `--ignored`.
const FEW: usize = 3;

#[test]
fn the_first_planted_bugs_violate_their_invariants() {
    assert_found(&BUGS[..FEW]);
}

#[test]
#[ignore = "long: the bulk of the planted bugs"]
fn the_other_planted_bugs_violate_their_invariants() {
    assert_found(&BUGS[FEW..]);
}

/// Hardly one random scenario in a thousand shows this bug, so a recorded script runs with many seeds.
#[test]
#[ignore = "long: the bulk of the planted bugs"]
fn an_end_that_is_handled_too_early_violates_its_invariant() {
    let text = include_str!("stories/an-end-that-is-heard-of-before-its-operation.txt");
    let mut script: Script = text.parse().expect("a script");
    let is_found = (1..=500).any(|seed| {
        script.seed = seed;
        plant(Some(Bug::EarlyEnds));
        let found = perform(&script, None).broken;
        plant(None);
        found.is_some_and(|found| found.invariant == "I5")
            && perform(&script, None).broken.is_none()
    });
    assert!(is_found);
}

fn assert_found(bugs: &[(Bug, &str, Kind)]) {
    let is_found = |&(bug, invariant, kind): &(Bug, &str, Kind)| {
        (1..=500).any(|seed| {
            violation(seed, kind, Some(bug)).is_some_and(|found| found.invariant == invariant)
                && violation(seed, kind, None).is_none()
        })
    };
    let unnoticed: Vec<_> = bugs.iter().filter(|bug| !is_found(bug)).collect();
    assert!(unnoticed.is_empty(), "no scenario noticed {unnoticed:?}");
}

#[test]
#[ignore = "runs some thousand scripts"]
fn a_failing_script_of_hundreds_of_lines_shrinks_to_a_few() {
    let script = plan(Story { seed: 1, kind: Kind::Smooth, nests: 5, names: 24, seconds: 120 });
    plant(Some(Bug::ForgottenStates));
    let short = shrink(&script, |_| true);
    let [before, after] =
        [&script, &short].map(|script| perform(script, None).broken.map(|found| found.invariant));
    plant(None);
    assert_eq!((before, after), (Some("I17"), Some("I17")));
    assert!(script.lines.len() > 200 && short.lines.len() < 10, "{short}");
}

#[test]
fn no_invariant_has_two_planted_bugs() {
    let invariants: BTreeSet<_> = BUGS.iter().map(|(_, invariant, _)| invariant).collect();
    assert_eq!(invariants.len(), BUGS.len());
}
