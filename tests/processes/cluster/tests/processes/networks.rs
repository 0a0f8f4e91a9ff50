//! Tests nests in isolated networks, with partitions and packet loss.

use std::time::Duration;

use flock_tests::protocol::Command;
use flock_tests::{Nests, Network, allowed, census, check_census, eventually, names, throughout};
use harness::Core;

use crate::NEST;
use crate::time::PATIENCE;

/// Time limit for replacing a connection. Without Flock's own check, that would take minutes.
const SOON: Duration = Duration::from_secs(15);

/// Starts three nests in a network of their own. The nests must be dropped before the network.
/// `let (network, nests) = three()` ensures this, because variables are dropped in reverse order.
fn three() -> (Network, Nests) {
    let network = Network::of(NEST, 3);
    let mut nests = Nests::none(NEST);
    for host in 0..3 {
        nests.add(network.nest(host, host == 0));
    }
    nests.agree();
    (network, nests)
}

#[test]
fn both_sides_of_a_partition_run_all_birds_and_each_runs_once_after_the_heal() {
    if !allowed() {
        return;
    }
    let mut birds = names(120);
    let (network, nests) = three();
    nests.start("nest-0", &birds);
    let alone = [nests.nest("nest-0")];
    let others = [nests.nest("nest-1"), nests.nest("nest-2")];

    network.cut(0, 1);
    network.cut(0, 2);
    let took = eventually(PATIENCE, || {
        check_census(&census(alone), &birds).and_then(|()| check_census(&census(others), &birds))
    });
    println!("each side runs all birds after {took:?}");
    nests.answer_to(alone, &birds, PATIENCE);
    nests.answer_to(others, &birds, PATIENCE);
    nests.start("nest-0", &["born-alone".into()]);
    nests.start("nest-1", &["born-elsewhere".into()]);
    nests.start("nest-0", &["born-on-both-sides".into()]);
    nests.start("nest-2", &["born-on-both-sides".into()]);
    for (nest, bird) in [("nest-0", &birds[3]), ("nest-2", &birds[4])] {
        let stopped: Result<(), String> = nests.nest(nest).ask(Command::Stop(bird.clone()));
        assert_eq!(stopped, Ok(()));
    }
    birds.drain(3..5);
    birds.extend(["born-alone", "born-elsewhere", "born-on-both-sides"].map(String::from));

    network.heal();
    nests.agree();
    nests.one_life_each(&birds, PATIENCE);
    nests.all_answer(&birds, PATIENCE);
    assert_eq!(nests.doubled(), [""; 0]);
}

#[test]
fn two_nests_without_a_link_reach_each_other_through_a_third() {
    if !allowed() {
        return;
    }
    let birds = names(120);
    let (network, nests) = three();
    nests.start("nest-0", &birds);
    let before = nests.all_answer(&birds, PATIENCE);

    network.cut(0, 1);
    // Watch for 12 s. That is long enough to catch a nest being wrongly declared dead.
    throughout(Duration::from_secs(12), || {
        // A restart or a move also shows later, so the calls needn't keep a core busy.
        std::thread::sleep(Duration::from_millis(300));
        let voices = nests.all_answer(&birds, PATIENCE);
        if voices == before { Ok(()) } else { Err("a bird was restarted or has moved") }
    });
    nests.agree();
    nests.start("nest-1", &["born-while-cut".into()]);
    assert!(network.lost() > 0);

    network.heal();
    nests.agree();
    let birds = [birds, vec!["born-while-cut".into()]].concat();
    nests.all_answer(&birds, PATIENCE);
    nests.one_life_each(&birds, PATIENCE);
}

#[test]
fn a_network_that_loses_every_twentieth_packet_loses_no_bird() {
    if !allowed() {
        return;
    }
    let _core = Core::take();
    let birds = names(120);
    let (network, nests) = three();
    nests.start("nest-0", &birds);
    let callers = ["nest-0", "nest-1", "nest-2"];

    network.lose(0.05);
    nests.load(&callers, &birds);
    throughout(Duration::from_secs(5), || match nests.doubled() {
        doubled if doubled.is_empty() => Ok(()),
        doubled => Err(format!("{doubled:?}")),
    });
    // A busy machine sends fewer packets.
    eventually(PATIENCE, || match network.lost() {
        lost @ ..=100 => Err(format!("only {lost} packets were lost")),
        _ => Ok(()),
    });
    let load = nests.quiet(&callers);
    nests.all_answer(&birds, PATIENCE);
    let lost = network.lost();
    println!("{} calls answered while {lost} packets were lost", load.answered);

    network.heal();
    nests.agree();
    nests.one_life_each(&birds, PATIENCE);
    nests.all_answer(&birds, PATIENCE);
    // A connection stalls for seconds if it loses the same packet several times. A call may fail as
    // a result. Allow one such failure per 100 answered calls, and no other failures.
    let (honest, other): (Vec<_>, Vec<_>) =
        load.failed.iter().partition(|why| why.ends_with("the bird may have handled the call"));
    assert!(other.is_empty(), "{other:?}");
    let few = honest.len() * 100 <= load.answered;
    assert!(few, "too many of {} calls failed: {honest:?}", load.answered);
}

/// A firewall silently drops the connections that carry calls. The nests must reconnect within
/// seconds.
#[test]
fn calls_are_answered_soon_after_a_firewall_has_dropped_their_connections() {
    if !allowed() {
        return;
    }
    let network = Network::of(NEST, 2);
    let mut nests = Nests::none(NEST);
    nests.add(network.nest(0, true));
    nests.add(network.nest(1, false));
    nests.agree();
    let before = network.connections(0, 1);
    let birds = names(40);
    nests.start("nest-0", &birds);
    let caller = || [nests.nest("nest-0")];
    nests.answer_to(caller(), &birds, PATIENCE);
    let for_calls = &network.connections(0, 1) - &before;
    assert!(!for_calls.is_empty(), "{before:?}");

    network.forget(0, 1, &for_calls);
    nests.answer_to(caller(), &birds, SOON);
    assert!(network.lost() > 0);
    assert_eq!(nests.downs(), [""; 0]);
    let others = &network.connections(0, 1) - &before;
    assert!(!others.is_empty() && others.is_disjoint(&for_calls), "{others:?}, {for_calls:?}");
}

#[test]
fn nests_replace_a_control_connection_that_a_firewall_has_dropped() {
    if !allowed() {
        return;
    }
    let network = Network::of(NEST, 2);
    let mut nests = Nests::none(NEST);
    nests.add(network.nest(0, true));
    nests.add(network.nest(1, false));
    nests.agree();
    let both = || [network.connections(0, 1), network.connections(1, 0)];
    let forgotten = both();
    network.forget(0, 1, &forgotten[0]);
    network.forget(1, 0, &forgotten[1]);
    eventually(SOON, || {
        let [one, other] = both();
        let fresh = !one.is_subset(&forgotten[0]) || !other.is_subset(&forgotten[1]);
        if fresh { Ok(()) } else { Err("no new connection was opened") }
    });
    let birds = names(40);
    nests.start("nest-0", &birds);
    nests.all_answer(&birds, PATIENCE);
    nests.agree();
    assert_eq!(nests.downs(), [""; 0]);
}
