//! Tests a rolling deployment under load, and what it relies on: a heal, and a join to a large flock.

use std::time::Duration;

use flock_tests::protocol::{Bulk, Command, Orders};
use flock_tests::{CallLedger, Deployment, LatencyProxy, Nests, census, check_census, eventually};

use crate::NEST;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn two_nests_merge_their_birds_after_a_partition() {
    let mut nests = Nests::none(NEST);
    let detours = [LatencyProxy::of(Duration::ZERO), LatencyProxy::of(Duration::ZERO)];
    let both = ["east", "west"];
    for (latency_proxy, nest) in detours.iter().zip(both) {
        nests.join_by_detour(nest, latency_proxy);
    }
    nests.agree();
    let mut birds: Vec<String> = (0..100).map(|n| format!("tally-{n:03}")).collect();
    nests.start_tallies("east", &birds, 64);
    let mut call_ledger = CallLedger::default();
    call_ledger.note(nests.raise("west", &birds, SOON));

    detours.iter().for_each(LatencyProxy::cut);
    for (nest, other) in both.into_iter().zip(both.into_iter().rev()) {
        nests.nest(nest).ask::<()>(Command::AwaitGone(other.into()));
        eventually(SOON, || check_census(&census([nests.nest(nest)]), &birds));
    }
    for nest in both {
        call_ledger.note_parted(nests.raise(nest, &birds, SOON));
        nests.start(nest, &[format!("born-on-{nest}"), "born-on-both".into()]);
    }
    for (nest, bird) in both.into_iter().zip([&birds[3], &birds[4]]) {
        let stopped: Result<(), String> = nests.nest(nest).ask(Command::Stop(bird.clone()));
        assert_eq!(stopped, Ok(()));
    }
    birds.drain(3..5);

    detours.iter().for_each(LatencyProxy::heal);
    nests.agree();
    let born = ["born-on-east", "born-on-west", "born-on-both"].map(String::from);
    nests.one_life_each(&[&birds[..], &born].concat(), SOON);
    eventually(SOON, || call_ledger.merge(nests.raise("east", &birds, SOON)));
    call_ledger.note(nests.raise("west", &birds, SOON));
    call_ledger.settle(|_| false);
    nests.all_answer(&born, SOON);
}

#[test]
fn a_nest_gets_a_registry_that_is_longer_than_the_log() {
    // Each command handles only so many birds, so that a slow machine ends it before the harness's timeout.
    const PART: usize = 2500;
    let birds: Vec<String> = (0..28 * PART).map(|n| format!("bird-{n}")).collect();
    let mut nests = Nests::none(NEST);
    nests.join("home");
    for part in birds.chunks(PART) {
        let start = Command::StartMany { names: part.to_vec(), deadline: SOON };
        let started: Bulk = nests.nest("home").ask(start);
        assert_eq!(started.ok.len(), part.len(), "{:?}", started.failed.first());
    }
    // The visitor has weight 0, so it gets the registry but no birds.
    nests.join_as("visitor", |orders| Orders { weight: 0, ..orders });
    for count in (PART..=birds.len()).step_by(PART) {
        nests.nest("visitor").ask::<()>(Command::Await(count));
    }
}

#[test]
fn a_rolling_deployment_with_a_frozen_and_a_killed_nest_loses_nothing() {
    let mut flock = Deployment::start(NEST, 3, 200);
    flock.replace("nest-0");
    flock.freeze("nest-1");
    flock.replace("nest-1");
    flock.kill("nest-2");
    flock.replace("nest-2");
}
