//! Random simulations of many nests, which check the invariants at every step.

use std::fmt::Write as _;
use std::time::Duration;

use flock_proto::Policy;
use flock_proto::sim::{Kind, RunResult, Script, Story, Tally, enumerate, perform, plan, shrink};

use crate::seeds::{replay, seeded};

fn story(seed: u64, kind: Kind) -> Story {
    let story = Story::of(kind, seed);
    Story { nests: story.nests.min(5), seconds: 60, ..story }
}

fn tell(story: Story) -> (Script, RunResult) {
    let script = plan(story);
    let result = perform(&script, Some(Duration::from_secs(story.seconds.into())));
    (script, result)
}

/// Runs a scenario for each seed. Many scenarios must contain every kind of event but the
/// `needless` ones.
fn tell_all(test: &str, seeds: &[u64], kind: Kind, needless: &[&str]) {
    let mut tally = Tally::default();
    for &seed in seeds {
        let (script, result) = tell(story(seed, kind));
        tally.add(&result.tally);
        if let Some(broken) = result.broken {
            let mut what = format!("seed {seed}: {broken:?}\n{}\n", replay(test, seed));
            if std::env::var("FLOCK_SIM_SHRINK").is_ok() {
                let short = shrink(&script, |_| true);
                let _ = writeln!(what, "shortened script, for tests/stories:\n{short}");
            }
            panic!("{what}");
        }
    }
    if seeds.len() >= 50 {
        let has_builds = matches!(kind, Kind::Builds | Kind::Small);
        let never = |(name, count): &(&str, u64)| {
            *count == 0 && !needless.contains(name) && (has_builds || !name.starts_with("diverted"))
        };
        let missing: Vec<_> = tally.all().into_iter().filter(never).collect();
        assert!(missing.is_empty(), "the simulations contained no {missing:?}: {tally:?}");
    }
    println!("{tally:?}");
}

seeded!(
    #[test]
    #[seeds(1..=200, few = 4)]
    fn with_joins_leaves_and_broken_links_no_bird_has_two_instances(seeds: &[u64]) {
        tell_all(
            module_path!(),
            seeds,
            Kind::Smooth,
            &[
                "crashes",
                "partitions",
                "heals",
                "conflicts",
                "renewals",
                "sleeps",
                "restored",
                "idled",
                "reminded",
                "forgotten",
            ],
        );
    }
);

seeded!(
    #[test]
    #[seeds(1..=200, few = 4)]
    fn through_crashes_and_partitions_each_bird_ends_up_with_one_instance(seeds: &[u64]) {
        tell_all(module_path!(), seeds, Kind::Rough, &["renewals", "idled", "reminded"]);
    }
);

seeded!(
    #[test]
    #[seeds(1..=200, few = 4)]
    fn birds_on_demand_go_idle_and_no_reminder_is_lost(seeds: &[u64]) {
        tell_all(module_path!(), seeds, Kind::Demand, &["renewals"]);
    }
);

seeded!(
    #[test]
    #[seeds(1..=100, few = 8)]
    fn birds_that_move_to_other_builds_break_no_invariant(seeds: &[u64]) {
        tell_all(module_path!(), seeds, Kind::Builds, &["renewals"]);
    }
);

seeded!(
    #[test]
    #[seeds(1..=3_000, few = 20)]
    fn short_scripts_for_few_nests_break_no_invariant(seeds: &[u64]) {
        tell_all(module_path!(), seeds, Kind::Small, &["weighings"]);
    }
);

fn tell_each(steps: u32, policy: Policy) {
    for script in enumerate(steps, policy) {
        assert_eq!(perform(&script, None).broken, None, "\n{script}");
    }
}

#[test]
#[ignore = "11,979 scripts"]
fn no_script_of_three_steps_breaks_an_invariant_with_a_majority_policy() {
    tell_each(3, Policy::Majority);
}

#[test]
#[ignore = "long: another 11,979 scripts"]
fn no_script_of_three_steps_breaks_an_invariant_with_the_default_policy() {
    tell_each(3, Policy::Available);
}

/// The partition separates the first two nests from the others, at each stage of three joins.
#[test]
fn a_partition_during_several_joins_leaves_at_most_one_majority() {
    let head = "rough seed 1 log 4096 retire 0 names 24 majority 1";
    for old in [2, 3] {
        for pause in (4..=10).chain([100, 255, 260]).map(|millis| millis * 1000) {
            let birds = "rest | 0\nburst 0 0 | 0\nburst 0 6 | 1000000";
            let faults = format!("boot-many 3 | {pause}\nsplit 3 | 25000000\nrest | 0");
            let text = format!("{head}\nboot-many {old} | 0\n{birds}\n{faults}");
            assert_eq!(perform(&text.parse().expect("a script"), None).broken, None, "\n{text}");
        }
    }
}

/// Five nests with a majority policy do this, and come to rest. Returns how many were restarted.
fn restarts_after(lines: &str) -> u64 {
    let head = "rough seed 1 log 4096 retire 0 names 24 majority 1";
    let text = format!("{head}\nboot-many 5 | 0\nrest | 0\nburst 0 0 | 1000000\n{lines}\nrest | 0");
    let result = perform(&text.parse().expect("a script"), None);
    assert_eq!(result.broken, None);
    result.tally.joins - 5
}

/// A restart would hide that the last two nests still count the leavers, and lack a majority.
#[test]
fn leavers_that_were_heard_are_not_restarted() {
    for pause in [0, 10_000_000] {
        assert_eq!(restarts_after(&format!("leave-all-but 2 | {pause}")), 0, "after {pause} µs");
    }
}

#[test]
fn leavers_that_a_partition_hid_are_restarted() {
    assert_eq!(restarts_after("split 3 | 0\nleave-all-but 2 | 40000000"), 3);
}
