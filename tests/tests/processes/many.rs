//! Bulk calls that start and stop many birds, with real processes.

use std::collections::BTreeSet;
use std::time::Duration;

use flock_tests::protocol::{Bulk, Command};
use flock_tests::{Nests, eventually, names};

use crate::NEST;

/// Time-out, far longer than any step takes.
const PATIENCE: Duration = Duration::from_secs(30);

fn start(names: &[String], or_roll_back: bool) -> Command {
    Command::StartMany { names: names.to_vec(), deadline: PATIENCE, or_roll_back }
}

/// Number of birds in the flock, as far as this nest knows.
fn known(nests: &Nests, nest: &str) -> usize {
    nests.nest(nest).ask::<std::collections::BTreeMap<String, String>>(Command::Birds).len()
}

#[test]
fn a_killed_owner_loses_no_acknowledged_start_of_a_bulk_call() {
    let birds = names(8000);
    let mut nests = Nests::of(NEST, 3);
    let bulk = nests.nest("nest-0").begin::<Bulk>(start(&birds, false));
    nests.nest("nest-2").ask::<()>(Command::Await(500));
    nests.kill("nest-1");
    let by_then = known(&nests, "nest-2");
    let bulk = bulk.wait();
    println!(
        "{by_then} birds ran when nest-1 was killed, {} starts were acknowledged",
        bulk.ok.len()
    );
    assert!(by_then < birds.len(), "all birds ran before the kill");
    assert_eq!(bulk.failed, [], "the new owners must start these birds");
    nests.agree();
    let homes = nests.one_life_each(&birds, PATIENCE);
    assert_eq!(homes.into_values().collect::<BTreeSet<_>>().len(), 2);
}

#[test]
fn rolling_back_a_bulk_start_leaves_existing_birds_alone() {
    let (birds, others) = (names(1000), names(3));
    let nests = Nests::of(NEST, 3);
    nests.start("nest-1", &others);
    let before = nests.all_answer(&others, PATIENCE);
    let bulk: Bulk = nests.nest("nest-0").ask(start(&birds, true));
    assert_eq!(bulk.ok, [""; 0]);
    let rolled_back = bulk.failed.iter().filter(|(_, why)| why.contains("rolled back"));
    assert_eq!(rolled_back.count(), 997);
    nests.one_life_each(&others, PATIENCE);
    assert_eq!(nests.all_answer(&others, PATIENCE), before, "the other birds were restarted");
    // The rollback has freed the names, so birds can be started under them again. A bulk stop must
    // free the names, too.
    let bulk: Bulk = nests.nest("nest-2").ask(start(&birds[3..], true));
    assert_eq!(bulk.failed, []);
    let bulk: Bulk = nests.nest("nest-1").ask(Command::StopMany(birds.clone()));
    assert_eq!(bulk.ok, birds);
    eventually(PATIENCE, || match known(&nests, "nest-0") {
        0 => Ok(()),
        left => Err(format!("{left} birds still exist")),
    });
}
