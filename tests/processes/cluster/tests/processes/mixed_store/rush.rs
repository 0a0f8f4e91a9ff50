//! The current nest sheds load during a rolling deploy. Up to version 0.1.4, the released nest doesn't report its load.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use flock_actix::calls::CallError;
use flock_tests::protocol::{Command, JournalCommand, Orders};
use flock_tests::{Nests, Release, eventually};
use harness::Postgres;

use super::pair::{BOTH, Pair, SOON};
use crate::NEST;

const SHED_AFTER: Duration = Duration::from_millis(100);

const SLOW_COMMITS: &str = "
    CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.3); RETURN NULL; END $$;
    CREATE TRIGGER dawdle AFTER UPDATE ON flock_birds EXECUTE FUNCTION dawdle()";

/// A journal, and what has become of the lines for it.
#[derive(Default)]
struct Target {
    bird: String,
    accepted: BTreeSet<String>,
    refused: usize,
}

#[test]
fn calls_to_the_birds_of_both_builds_are_shed_without_an_effect() {
    let release = Release::tested();
    release.nest();
    if !Postgres::is_installed() {
        return;
    }
    let server = Postgres::start_for_nests().unwrap();
    let mut pair =
        Pair { nests: Nests::keyed(NEST, 0), store: server.url(), release, has_views: false };
    pair.join("released");
    pair.nests.join_as("current", |orders| Orders {
        store: Some(server.url()),
        shed_after: Some(SHED_AFTER),
        seeds: Vec::new(),
        ..orders
    });
    pair.nests.agree();
    let mut targets =
        BOTH.map(|nest| Target { bird: journal_on(&pair, nest), ..Target::default() });

    server.query(SLOW_COMMITS).unwrap();
    eventually(SOON, || {
        rush(&pair, &mut targets);
        let spared = targets.iter().find(|target| target.refused == 0);
        spared.map_or(Ok(()), |target| Err(format!("no call to {} was refused", target.bird)))
    });

    for Target { bird, accepted, .. } in targets {
        let mut lines = pair.read("released", &bird).lines;
        lines.sort();
        assert_eq!(lines, Vec::from_iter(accepted));
    }
    assert_eq!(pair.nests.downs(), [""; 0]);
}

fn journal_on(pair: &Pair, nest: &str) -> String {
    let mut birds = (0..10_000).map(|id| format!("journal-{id}"));
    birds.find(|bird| pair.read("released", bird).nest == nest).unwrap()
}

/// Sends 400 new lines to each journal, without waiting for earlier answers.
fn rush(pair: &Pair, targets: &mut [Target; 2]) {
    let nest = pair.nests.nest("current");
    let first = targets[0].accepted.len() + targets[0].refused;
    let mut calls = Vec::new();
    for line in (first..first + 400).map(|number| number.to_string()) {
        for (at, target) in targets.iter().enumerate() {
            let write = JournalCommand::Write { key: line.clone(), line: line.clone() };
            let command = Command::Journal(target.bird.clone(), write);
            calls.push((at, line.clone(), nest.begin::<Result<u64, String>>(command)));
        }
        sleep(Duration::from_millis(5));
    }
    for (at, line, call) in calls {
        match call.wait() {
            Ok(_) => _ = targets[at].accepted.insert(line),
            Err(error) => {
                assert_eq!(error, CallError::Busy.to_string());
                targets[at].refused += 1;
            }
        }
    }
}
