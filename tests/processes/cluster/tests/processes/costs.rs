//! What calls and monitoring cost a nest, in units that don't depend on the machine's speed.

use std::time::Duration;

use flock_tests::protocol::{Bulk, Command, Orders};
use flock_tests::{Nest, Nests, names};
use harness::{Core, Http};

use crate::NEST;
use crate::time::PATIENCE;

const CALLS_PER_ROUND: u64 = 10_000;

/// Less than any allocation takes.
const BYTES_PER_CALL: u64 = 8;

/// The most birds that the control thread may list without doing its other work.
const BIRDS_PER_STEP: usize = 1024;

/// Buffers and tables grow in the first rounds. A leak grows in all.
#[test]
fn the_memory_of_nests_that_call_each_other_stops_growing() {
    let _core = Core::take();
    let birds = names(300);
    let nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    nests.one_life_each(&birds, PATIENCE);
    let bytes = || Some(1024 * nests.all().map(memory).sum::<Option<u64>>()?);
    let Some(mut before) = bytes() else { return };
    let mut growth = Vec::new();
    for _ in 0..8 {
        let calls = call_for_a_round(&nests, &birds);
        let after = bytes().expect("a nest has ended");
        let per_call = after.saturating_sub(before) / calls;
        if per_call < BYTES_PER_CALL {
            return assert_eq!(nests.downs(), [""; 0]);
        }
        growth.push(per_call);
        before = after;
    }
    panic!("the memory has grown in each round, in bytes for each call: {growth:?}");
}

#[test]
fn a_scrape_and_a_search_occupy_the_control_thread_in_small_steps() {
    let _core = Core::take();
    let birds = names(8 * BIRDS_PER_STEP);
    let mut nests = Nests::none(NEST);
    nests.join_as("nest-0", |orders| Orders { serves_http: true, ..orders });
    let nest = nests.nest("nest-0");
    // In parts, because each command has a deadline.
    for part in birds.chunks(BIRDS_PER_STEP) {
        let started: Bulk =
            nest.ask(Command::StartMany { names: part.to_vec(), deadline: PATIENCE });
        assert_eq!(started.failed, []);
    }
    let address: String = nest.ask(Command::HttpAddress);

    // Reading the count is itself a scrape.
    let first = steps(&address);
    let second = steps(&address);
    let scrape = second - first;
    assert!(scrape >= 8, "a scrape has taken {scrape} steps");
    get(&address, "/api/birds?name=4711");
    let both = steps(&address) - second;
    assert!(both >= 16, "a search and a scrape have taken {both} steps");
}

/// Lets all nests call all birds, at least [`CALLS_PER_ROUND`] times. Returns the number of calls.
fn call_for_a_round(nests: &Nests, birds: &[String]) -> u64 {
    let callers: Vec<_> = nests.all().map(Nest::name).collect();
    let mut calls = 0;
    while calls < CALLS_PER_ROUND {
        nests.load(&callers, birds);
        std::thread::sleep(Duration::from_millis(200));
        let load = nests.quiet(&callers);
        assert_eq!(load.failed, [""; 0], "of {} calls", load.answered);
        calls += load.answered as u64;
    }
    calls
}

/// Memory of the nest's process in KiB; `None` if the system doesn't report it.
pub(crate) fn memory(nest: &Nest) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", nest.pid())).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// How many steps all scrapes and searches have taken so far.
fn steps(address: &str) -> u64 {
    let metrics = get(address, "/metrics");
    let line = metrics.lines().find(|line| line.starts_with("flock_inspection_seconds_count"));
    let count = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
    count.expect("the metrics don't count the steps")
}

pub(crate) fn get(address: &str, path: &str) -> String {
    let answer = Http::default().get(&format!("http://{address}{path}"), None);
    let (status, body) = answer.and_then(harness::Answer::finish).expect("the request has failed");
    assert_eq!(status, 200, "{path}: {body}");
    body
}
