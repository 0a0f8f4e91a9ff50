//! Starts many birds with one bulk call, and measures the time until every nest knows them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use flock_tests::protocol::{Bulk, Command};

use crate::nests;

/// Launches three nest processes, then starts `names` birds with one bulk call. Returns the time
/// until all three nests knew every name.
pub(super) fn bulk_known(names: usize) -> anyhow::Result<Duration> {
    let nests = nests(3)?;
    let names: Vec<String> = (1..=names).map(|n| format!("bird-{n:06}")).collect();
    let (known, knows) = std::sync::mpsc::channel();
    let waits = nests.all().map(|nest| nest.begin::<()>(Command::Await(names.len())));
    let waits: Vec<_> = waits.collect();
    let first = nests.all().next().context("three nests")?;
    let deadline = Duration::from_secs(30);
    let start = Command::StartMany { names: names.clone(), deadline };

    let begun = Instant::now();
    let start = first.begin::<Bulk>(start);
    std::thread::scope(|scope| {
        // Wait for each nest on its own thread, so that one wait doesn't distort the timing of
        // another.
        for wait in waits {
            let known = known.clone();
            scope.spawn(move || {
                wait.wait();
                let _ = known.send(begun.elapsed());
            });
        }
        drop(known);
        let bulk = start.wait();
        ensure!(
            bulk.failed.is_empty(),
            "some birds didn't start, the first: {:?}",
            bulk.failed.first()
        );
        ensure!(bulk.ok == names, "other birds than requested were started");
        let known = knows.iter().max().context("no nest knows the names")?;
        for nest in nests.all() {
            let birds: std::collections::BTreeMap<String, Option<String>> =
                nest.ask(Command::Birds);
            ensure!(birds.keys().eq(&names), "{} knows other names", nest.name());
        }
        Ok(known)
    })
}
