//! Random simulations of many nests, which check the invariants at every step.

use std::fmt::Write as _;
use std::time::Duration;

use flock_proto::sim::{Kind, RunResult, Script, Story, Tally, perform, plan, shrink};

fn env(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

fn story(seed: u64, kind: Kind) -> Story {
    Story { seed, kind, nests: 2 + (seed % 4) as u32, names: 24, seconds: 60 }
}

fn tell(story: Story) -> (Script, RunResult) {
    let script = plan(story);
    let result = perform(&script, Some(Duration::from_secs(story.seconds.into())));
    (script, result)
}

fn tell_all(test: &str, kind: Kind, needless: &[&str]) {
    let first = env("FLOCK_SIM_SEED").unwrap_or(1);
    let alone = env("FLOCK_SIM_SEED").is_some();
    let seeds = if alone { 1 } else { env("FLOCK_SIM_SEEDS").unwrap_or(200) };
    let mut tally = Tally::default();
    for seed in first..first + seeds {
        let (script, result) = tell(story(seed, kind));
        tally.add(&result.tally);
        if let Some(broken) = result.broken {
            let mut what = format!("seed {seed}: {broken:?}\n");
            let again = "FLOCK_SIM_SEED={seed} cargo test -p flock-proto --test protocol {test}";
            let again = again.replace("{seed}", &seed.to_string()).replace("{test}", test);
            let _ = writeln!(what, "replay: {again}");
            if std::env::var("FLOCK_SIM_SHRINK").is_ok() {
                let short = shrink(&script, |_| true);
                let _ = writeln!(what, "shortened script, for tests/stories:\n{short}");
            }
            panic!("{what}");
        }
    }
    if seeds >= 50 {
        let never = |(name, count): &(&str, u64)| *count == 0 && !needless.contains(name);
        let missing: Vec<_> = tally.all().into_iter().filter(never).collect();
        assert!(missing.is_empty(), "the simulations contained no {missing:?}: {tally:?}");
    }
    println!("{tally:?}");
}

#[test]
fn with_joins_leaves_and_broken_links_no_bird_has_two_instances() {
    tell_all(
        "with_joins",
        Kind::Smooth,
        &["crashes", "partitions", "heals", "conflicts", "renewals", "sleeps", "idled", "reminded"],
    );
}

#[test]
fn through_crashes_and_partitions_each_bird_ends_up_with_one_instance() {
    tell_all("through_crashes", Kind::Rough, &["renewals", "idled", "reminded"]);
}

#[test]
fn birds_on_demand_go_idle_and_no_reminder_is_lost() {
    tell_all("birds_on_demand", Kind::Demand, &["renewals"]);
}

#[test]
fn nests_of_older_releases_break_no_invariant() {
    tell_all("older_releases", Kind::Releases, &["renewals"]);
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
