//! Processes that are frozen for a while (SIGSTOP), and then resumed.

use std::time::{Duration, Instant};

use flock_tests::protocol::{Command, NestSeen};
use flock_tests::{Nest, Nests, amiss, census, eventually, names, throughout};

use crate::NEST;

const SOON: Duration = Duration::from_secs(10);
/// A freeze of this length is enough for the other nests to declare the frozen nest dead.
const LONG: Duration = Duration::from_secs(12);

/// Waits until the process has stopped. Its threads go on answering until one of them has taken the
/// signal.
fn freeze(nest: &Nest) {
    nest.signal("STOP");
    let mut ps = std::process::Command::new("ps");
    ps.args(["-o", "stat=", "-p", &nest.pid().to_string()]);
    eventually(SOON, || {
        let state = ps.output().expect("cannot run `ps`").stdout;
        if state.trim_ascii().starts_with(b"T") { Ok(()) } else { Err("the nest still runs") }
    });
}

#[test]
fn a_nest_that_is_frozen_for_five_seconds_is_suspected_but_keeps_its_birds() {
    let birds = names(200);
    let nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    let homes = nests.one_life_each(&birds, SOON);
    let voices = nests.all_answer(&birds, SOON);
    let (frozen, awake) = (nests.nest("nest-2"), [nests.nest("nest-0"), nests.nest("nest-1")]);
    let seen = |by: &Nest| {
        let seen: Vec<NestSeen> = by.ask(Command::Nests);
        seen.into_iter().find(|seen| seen.name == "nest-2")
    };

    // The time that `freeze` takes counts, or a busy machine would freeze the nest for too long.
    let stopped = Instant::now();
    freeze(frozen);
    let suspected = eventually(Duration::from_secs(4), || {
        let suspects = |by: &&Nest| seen(by).is_some_and(|seen| seen.suspected);
        if awake.iter().all(suspects) { Ok(()) } else { Err("the frozen nest isn't suspected") }
    });
    println!("suspected after {suspected:?}");
    throughout(Duration::from_secs(5).saturating_sub(stopped.elapsed()), || {
        let gone = awake.iter().find(|by| !seen(by).is_some_and(|seen| seen.up));
        gone.map_or(Ok(()), |by| Err(format!("{} has declared the frozen nest dead", by.name())))
    });
    frozen.signal("CONT");

    nests.agree();
    assert_eq!(nests.all_answer(&birds, SOON), voices);
    assert_eq!(nests.one_life_each(&birds, SOON), homes);
    assert_eq!(nests.downs(), [""; 0]);
    assert_eq!(nests.doubled(), [""; 0]);
}

#[test]
fn a_nest_that_is_frozen_for_long_is_declared_dead_and_merged_after_it_resumes() {
    let birds = names(200);
    let nests = Nests::of(NEST, 3);
    nests.start("nest-0", &birds);
    let homes = nests.one_life_each(&birds, SOON);
    let (frozen, awake) = (nests.nest("nest-2"), [nests.nest("nest-0"), nests.nest("nest-1")]);

    freeze(frozen);
    let stopped = Instant::now();
    nests.answer_to(awake, &birds, LONG);
    println!("all answer again after {:?}", stopped.elapsed());
    throughout(LONG.saturating_sub(stopped.elapsed()), || amiss(&census(awake), &birds));
    frozen.signal("CONT");

    nests.agree();
    // Until the instances are merged, two nests may reach different ones.
    assert_eq!(nests.one_life_each(&birds, SOON), homes);
    nests.all_answer(&birds, SOON);
    assert_eq!(nests.doubled(), [""; 0]);
}
