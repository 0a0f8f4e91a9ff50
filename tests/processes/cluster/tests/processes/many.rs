//! A bulk call that starts many birds, with real processes.

use std::collections::BTreeSet;

use flock_tests::protocol::{Bulk, Command};
use flock_tests::{Nests, names};
use harness::Core;

use crate::NEST;
use crate::time::{PATIENCE, once_in_time};

/// Number of birds in the flock, as far as this nest knows.
fn known(nests: &Nests, nest: &str) -> usize {
    nests.nest(nest).ask::<std::collections::BTreeMap<String, String>>(Command::Birds).len()
}

#[test]
fn a_killed_owner_loses_no_acknowledged_start_of_a_bulk_call() {
    let _core = Core::take();
    once_in_time(kill_an_owner_during_a_bulk_call);
}

fn kill_an_owner_during_a_bulk_call() -> Result<(), String> {
    let birds = names(8000);
    let mut nests = Nests::of(NEST, 3);
    let start = Command::StartMany { names: birds.clone(), deadline: PATIENCE };
    let bulk = nests.nest("nest-0").begin::<Bulk>(start);
    nests.nest("nest-2").ask::<()>(Command::Await(500));
    nests.kill("nest-1");
    let by_then = known(&nests, "nest-2");
    let bulk = bulk.wait();
    println!(
        "{by_then} birds ran when nest-1 was killed, {} starts were acknowledged",
        bulk.ok.len()
    );
    assert_eq!(bulk.failed, [], "the new owners must start these birds");
    nests.agree();
    let homes = nests.one_life_each(&birds, PATIENCE);
    assert_eq!(homes.into_values().collect::<BTreeSet<_>>().len(), 2);
    if by_then < birds.len() { Ok(()) } else { Err("all birds ran before the kill".into()) }
}
