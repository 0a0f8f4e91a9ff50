//! Tests how birds move while nests disagree about membership for several seconds. No bird may run
//! on two nests.

use std::thread;
use std::time::{Duration, Instant};

use flock_tests::{CallLedger, Nests, Network, allowed, throughout};

use crate::NEST;

const SOON: Duration = Duration::from_secs(15);
/// The deadline for calls that might be routed to an unreachable nest.
const SHORT: Duration = Duration::from_millis(500);

fn bird_names() -> Vec<String> {
    (0..150).map(|n| format!("tally-{n:03}")).collect()
}

/// Waits until each bird runs exactly once. Checks that no call was lost or counted twice, and that
/// no nest was declared dead.
fn all_count_on(nests: &Nests, birds: &[String], mut call_ledger: CallLedger) {
    nests.agree();
    nests.one_life_each(birds, SOON);
    let names: Vec<&str> = nests.all().map(flock_tests::Nest::name).collect();
    for nest in names {
        call_ledger.note(nests.raise(nest, birds, SOON));
    }
    assert_eq!(call_ledger.settle(|_| false), 0);
    let (acknowledged, open) = (call_ledger.acknowledged(), call_ledger.open());
    println!("{acknowledged} calls were acknowledged, {open} failed");
    assert_eq!(nests.doubled(), [""; 0]);
    assert_eq!(nests.downs(), [""; 0]);
}

#[test]
fn a_frozen_nest_delays_moves_but_doubles_nothing_while_others_join_and_leave() {
    let birds = bird_names();
    let mut nests = Nests::of(NEST, 3);
    nests.start_tallies("nest-0", &birds, 1024);
    let mut call_ledger = CallLedger::default();
    call_ledger.note(nests.raise("nest-0", &birds, SOON));

    // Freeze `nest-2`, so that it doesn't notice that one nest leaves and another joins. The freeze
    // is too short for the others to declare `nest-2` dead.
    nests.nest("nest-2").signal("STOP");
    let leaver = nests.take("nest-1");
    leaver.signal("TERM");
    let stopped = Instant::now();
    let newcomer = thread::scope(|scope| {
        let seeds = vec![nests.nest("nest-0").address().to_owned()];
        let orders = flock_tests::protocol::Orders::on_loopback("nest-3", seeds);
        let newcomer = scope.spawn(move || flock_tests::Nest::start(&[NEST], &orders));
        throughout(Duration::from_secs(4), || {
            call_ledger.note(nests.raise_once("nest-0", &birds, SHORT));
            Ok::<_, String>(())
        });
        assert!(
            stopped.elapsed() < Duration::from_secs(6),
            "the nest was frozen too long: {:?}",
            stopped.elapsed()
        );
        nests.nest("nest-2").signal("CONT");
        newcomer.join().expect("the new nest doesn't start")
    });
    nests.add(newcomer);
    leaver.ends(2 * SOON).expect("the process didn't end properly");
    all_count_on(&nests, &birds, call_ledger);
}

#[test]
fn a_one_way_link_doubles_nothing_while_another_nest_joins_and_leaves() {
    if !allowed() {
        return;
    }
    let birds = bird_names();
    let network = Network::of(NEST, 4);
    let mut nests = Nests::none(NEST);
    for host in 0..3 {
        nests.add(network.nest(host, host == 0));
    }
    nests.agree();
    nests.start_tallies("nest-0", &birds, 1024);
    let mut call_ledger = CallLedger::default();
    call_ledger.note(nests.raise("nest-0", &birds, SOON));

    network.deafen(0, 1);
    let newcomer = thread::scope(|scope| {
        let newcomer = scope.spawn(|| network.nest(3, false));
        throughout(Duration::from_secs(8), || {
            for nest in ["nest-0", "nest-1", "nest-2"] {
                call_ledger.note(nests.raise_once(nest, &birds, SHORT));
            }
            Ok::<_, String>(())
        });
        newcomer.join().expect("the new nest doesn't start")
    });
    nests.add(newcomer);
    nests.agree();
    nests.leave("nest-3");
    throughout(Duration::from_secs(4), || {
        for nest in ["nest-0", "nest-1", "nest-2"] {
            call_ledger.note(nests.raise_once(nest, &birds, SHORT));
        }
        Ok::<_, String>(())
    });
    assert!(network.lost() > 0);
    network.heal();
    all_count_on(&nests, &birds, call_ledger);
    drop(nests);
}
