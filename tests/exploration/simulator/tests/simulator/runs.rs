//! Chooses the seeds, runs their scenarios, and reports the first that fails.

use std::num::NonZero;
use std::ops::Range;
use std::path::Path;
use std::sync::Mutex;

use flock_simulator::{Counts, ScenarioResult, replay};

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|n| n.parse().expect("the variable must be a number"))
}

/// The seeds to run: `count` seeds from 1, unless the environment selects others.
pub(crate) fn seeds(count: u64) -> Range<u64> {
    let first = number("FLOCK_TURMOIL_FIRST").unwrap_or(1);
    first..first + number("FLOCK_TURMOIL_SEEDS").unwrap_or(count)
}

/// Runs these scenarios on all cores, and returns how often each kind of event happened. `options` make
/// the program `story` do the same as `run`.
pub(crate) fn check_all<T: Counts + Send>(
    seeds: impl Iterator<Item = u64> + Send,
    options: &[&str],
    run: impl Fn(u64) -> ScenarioResult<T> + Sync,
) -> T {
    let seeds = Mutex::new(seeds);
    let sum = Mutex::new(T::default());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| {
                while let Some(seed) = { seeds.lock().unwrap().next() } {
                    let result = run(seed);
                    assert_holds(seed, options, &result);
                    sum.lock().unwrap().add(&result.did);
                }
            });
        }
    });
    sum.into_inner().unwrap()
}

/// Writes the trace to a file if an invariant was violated.
pub(crate) fn assert_holds<T>(seed: u64, options: &[&str], result: &ScenarioResult<T>) {
    let Some(broken) = &result.broken else { return };
    let file = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("story-{seed}{}.txt", options.concat()));
    std::fs::write(&file, &result.trace).expect("the trace can be written");
    panic!(
        "seed {seed}: {broken}\nits trace is in {}; to replay it:\n  {}",
        file.display(),
        replay(seed, options)
    );
}

#[track_caller]
pub(crate) fn assert_same(one: &str, other: &str) {
    assert!(one == other, "{}", first_difference(one, other));
}

fn first_difference(one: &str, other: &str) -> String {
    let differ = one.lines().zip(other.lines()).enumerate().find(|(_, (one, other))| one != other);
    match differ {
        Some((line, (one, other))) => format!("line {}:\n  {one}\n  {other}", line + 1),
        None => {
            format!("one has {} lines, the other {}", one.lines().count(), other.lines().count())
        }
    }
}
