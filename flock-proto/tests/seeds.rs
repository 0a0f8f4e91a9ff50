//! Which seeds a test runs. `cargo test` runs the first few, and `--ignored` runs the others.
//!
//! These variables select other seeds. Each test that runs then runs all selected seeds.
//!
//! - `FLOCK_SIM_FIRST`: the first seed; 1 by default.
//! - `FLOCK_SIM_SEEDS`: the number of seeds; by default as many as the test has.
//! - `FLOCK_SIM_SEED`: this seed alone.

use std::ops::Range;
use std::panic::catch_unwind;

/// Defines the test `name` for the first `few` seeds, and the ignored test `name::bulk` for the
/// others. The function takes one seed, or all seeds of a test at once.
///
/// If one seed is too costly already, omit `few` and ignore the whole test.
macro_rules! seeded {
    (
        $(#[doc = $doc:literal])*
        #[test]
        #[ignore = $why:literal]
        #[seeds($all:expr)]
        fn $name:ident($seed:ident: u64 $(,)?) $body:block
    ) => {
        $(#[doc = $doc])*
        #[test]
        #[ignore = $why]
        fn $name() {
            let test = concat!(module_path!(), "::", stringify!($name));
            let seeds = $crate::seeds::select(Vec::from_iter($all), 0..usize::MAX);
            $crate::seeds::run_each(test, &seeds, |$seed: u64| $body);
        }
    };
    (
        $(#[doc = $doc:literal])*
        #[test]
        #[seeds($all:expr, few = $few:expr)]
        fn $name:ident($seed:ident: u64 $(,)?) $body:block
    ) => {
        $crate::seeds::seeded!(
            $(#[doc = $doc])*
            #[test]
            #[seeds($all, few = $few)]
            fn $name(seeds: &[u64]) {
                $crate::seeds::run_each(module_path!(), seeds, |$seed: u64| $body);
            }
        );
    };
    (
        $(#[doc = $doc:literal])*
        #[test]
        #[seeds($all:expr, few = $few:expr)]
        fn $name:ident($seeds:ident: &[u64] $(,)?) $body:block
    ) => {
        $(#[doc = $doc])*
        #[test]
        fn $name() {
            $name::run(&$crate::seeds::select(Vec::from_iter($all), 0..$few));
        }

        mod $name {
            use super::*;

            pub(super) fn run($seeds: &[u64]) $body

            #[test]
            #[ignore = "long: the bulk of the seeds"]
            fn bulk() {
                run(&$crate::seeds::select(Vec::from_iter($all), $few..usize::MAX));
            }
        }
    };
}

pub(crate) use seeded;

/// The seeds that the variables select, or else those of `all` at the positions `part`.
pub(crate) fn select(all: Vec<u64>, part: Range<usize>) -> Vec<u64> {
    if let Some(seed) = variable("FLOCK_SIM_SEED") {
        return vec![seed];
    }
    let seeds: Vec<u64> = match (variable("FLOCK_SIM_FIRST"), variable("FLOCK_SIM_SEEDS")) {
        (None, None) => all.into_iter().take(part.end).skip(part.start).collect(),
        (first, count) => {
            let first = first.unwrap_or(1);
            (first..first + count.unwrap_or(all.len() as u64)).collect()
        }
    };
    assert!(!seeds.is_empty(), "the test has no seed to run");
    seeds
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|e| panic!("{name}={text}: {e}")))
}

/// Runs a scenario with each seed. Goes on after a failure, to show how rare it is.
pub(crate) fn run_each(test: &str, seeds: &[u64], scenario: fn(u64)) {
    let fails = |seed: &&u64| catch_unwind(|| scenario(**seed)).is_err();
    let failed: Vec<_> = seeds.iter().filter(fails).collect();
    if let Some(first) = failed.first() {
        panic!("of {} seeds, these fail: {failed:?}\n{}", seeds.len(), replay(test, **first));
    }
}

/// The command that repeats one seed. `test` is the test's path, as `module_path!()` gives it within
/// a test that has a bulk.
pub(crate) fn replay(test: &str, seed: u64) -> String {
    let test = test.trim_start_matches("protocol::");
    let command = "cargo test -p flock-proto --test protocol -- --include-ignored --exact";
    format!("replay: FLOCK_SIM_SEED={seed} {command} {test}")
}
