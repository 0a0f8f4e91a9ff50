//! Checks that random simulations detect planted bugs. A planted bug is a deliberately wrong
//! protocol rule. These tests cover only the bugs that are found quickly.
//! `bench simulate --bug all` covers all bugs.

use std::time::Duration;

use flock_proto::sim::{Kind, Script, Story, Told, perform, plan};
use flock_proto::{Bug, plant};

fn script_of(seed: u64) -> Script {
    let kind = if seed.is_multiple_of(2) { Kind::Rough } else { Kind::Smooth };
    plan(Story { seed, kind, nests: 5, names: 24, seconds: 60 })
}

fn run(script: &Script, bug: Option<Bug>) -> Told {
    plant(bug);
    let told = perform(script, Some(Duration::from_secs(60)));
    plant(None);
    told
}

/// Whether the script, run with `bug`, violates the invariant that `bug` is meant to violate.
fn detects(script: &Script, bug: Bug) -> bool {
    run(script, Some(bug)).broken.is_some_and(|broken| broken.invariant == bug.invariant())
}

#[test]
fn planted_bugs_break_the_invariants_that_they_name() {
    let soon = [
        Bug::DroppedLoser,
        Bug::ForeignSeals,
        Bug::EarlyDeparts,
        Bug::IgnoredListings,
        Bug::OneHolder,
        Bug::EarlyStopped,
        Bug::OlderIncarnations,
        Bug::SelfishRing,
        Bug::CountedRing,
        Bug::HastyShares,
        Bug::StoppedClocks,
        Bug::DeafLinks,
    ];
    for bug in soon {
        let seed = (1..=30).find(|seed| detects(&script_of(*seed), bug));
        let seed = seed.unwrap_or_else(|| panic!("{} was not noticed", bug.name()));
        let told = run(&script_of(seed), None);
        assert!(told.broken.is_none(), "seed {seed} without {}: {:?}", bug.name(), told.broken);
    }
}

#[test]
fn planted_bugs_of_placement_break_the_invariants_that_they_name() {
    let story = |seed: u64| Story {
        seed,
        kind: Kind::Restless,
        nests: 2 + seed as u32 % 4,
        names: 24,
        seconds: 60,
    };
    for bug in [
        Bug::IgnoredLabels,
        Bug::SharedZones,
        Bug::RingGainsOnly,
        Bug::OneStepStops,
        Bug::EarlyRestarts,
        Bug::DroppedUnplaced,
    ] {
        let mut scripts = (1..=300).map(story).map(plan).filter(|script| script.mixed);
        let script = scripts.find(|script| detects(script, bug));
        let script = script.unwrap_or_else(|| panic!("{} was not noticed", bug.name()));
        let told = run(&script, None);
        assert!(told.broken.is_none(), "without {}: {:?}", bug.name(), told.broken);
    }
}

#[test]
fn every_planted_bug_has_a_unique_name() {
    for &bug in Bug::ALL {
        assert_eq!(Bug::named(bug.name()), Some(bug));
    }
}
