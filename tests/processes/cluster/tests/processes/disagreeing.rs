//! Tests how birds move while nests disagree about membership for several seconds. No bird may run
//! on two nests.

use std::thread;
use std::time::{Duration, Instant};

use flock_tests::{CallLedger, Nests, Network, allowed, throughout};
use harness::Core;

use crate::NEST;
use crate::time::{PATIENCE, once_in_time, within};

/// The deadline for calls that might be routed to an unreachable nest.
const SHORT: Duration = Duration::from_millis(500);
/// A second less than a nest may be frozen without being declared dead.
const FREEZE: Duration = Duration::from_secs(4);

fn bird_names() -> Vec<String> {
    (0..150).map(|n| format!("tally-{n:03}")).collect()
}

/// Waits until each bird runs exactly once. Checks that no call was lost or counted twice, and that
/// no nest was declared dead.
fn all_count_on(nests: &Nests, birds: &[String], mut call_ledger: CallLedger) {
    nests.agree();
    nests.one_life_each(birds, PATIENCE);
    let names: Vec<&str> = nests.all().map(flock_tests::Nest::name).collect();
    for nest in names {
        call_ledger.note(nests.raise(nest, birds, PATIENCE));
    }
    assert_eq!(call_ledger.settle(|_| false), 0);
    let (acknowledged, open) = (call_ledger.acknowledged(), call_ledger.open());
    println!("{acknowledged} calls were acknowledged, {open} failed");
    assert_eq!(nests.doubled(), [""; 0]);
    assert_eq!(nests.downs(), [""; 0]);
}

#[test]
fn a_frozen_nest_delays_moves_but_doubles_nothing_while_others_join_and_leave() {
    let _core = Core::take();
    once_in_time(freeze_while_others_join_and_leave);
}

fn freeze_while_others_join_and_leave() -> Result<(), String> {
    let birds = bird_names();
    let mut nests = Nests::of(NEST, 3);
    nests.start_tallies("nest-0", &birds, 1024);
    let mut call_ledger = CallLedger::default();
    call_ledger.note(nests.raise("nest-0", &birds, PATIENCE));

    // Freeze `nest-2`, so that it doesn't notice that one nest leaves and another joins. The freeze
    // is too short for the others to declare `nest-2` dead.
    let leaver = nests.take("nest-1");
    let frozen = nests.nest("nest-2");
    let stopped = Instant::now();
    frozen.signal("STOP");
    leaver.signal("TERM");
    let (newcomer, was_frozen_for) = thread::scope(|scope| {
        let seeds = vec![nests.nest("nest-0").address().to_owned()];
        let orders = flock_tests::protocol::Orders::on_loopback("nest-3", seeds);
        let newcomer = scope.spawn(move || flock_tests::Nest::start(&[NEST], &orders));
        // A thread of its own, so that no slow call keeps the nest frozen for longer.
        let thaw = scope.spawn(|| {
            thread::sleep(FREEZE.saturating_sub(stopped.elapsed()));
            frozen.signal("CONT");
            stopped.elapsed()
        });
        while !thaw.is_finished() {
            call_ledger.note(nests.raise_once("nest-0", &birds, SHORT));
            thread::sleep(Duration::from_millis(20));
        }
        let newcomer = newcomer.join().expect("the new nest doesn't start");
        (newcomer, thaw.join().expect("the nest doesn't thaw"))
    });
    within(FREEZE + SHORT, was_frozen_for, "the freeze")?;
    nests.add(newcomer);
    leaver.ends(PATIENCE).expect("the process didn't end properly");
    all_count_on(&nests, &birds, call_ledger);
    Ok(())
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: a second kind of disagreement, with 12 s of load"]
    fn a_one_way_link_doubles_nothing_while_another_nest_joins_and_leaves() {
        if !allowed() {
            return;
        }
        let _core = Core::take();
        let birds = bird_names();
        let network = Network::of(NEST, 4);
        let mut nests = Nests::none(NEST);
        for host in 0..3 {
            nests.add(network.nest(host, host == 0));
        }
        nests.agree();
        nests.start_tallies("nest-0", &birds, 1024);
        let mut call_ledger = CallLedger::default();
        call_ledger.note(nests.raise("nest-0", &birds, PATIENCE));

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
}
