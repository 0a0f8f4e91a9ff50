//! Processes that receive SIGTERM while one of their birds is stuck.

use std::time::{Duration, Instant};

use flock_tests::protocol::{Command, NestSeen, Orders};
use flock_tests::{Nest, Nests, eventually};

use crate::NEST;
use crate::time::{PATIENCE, once_in_time, within};

/// Far longer than any test waits.
const LONG: Duration = Duration::from_secs(3600);

fn bird_names() -> Vec<String> {
    (0..60).map(|n| format!("tally-{n:02}")).collect()
}

/// Starts two nests, and gets one bird on `nest-1` stuck in a call. With `block`, the call also
/// blocks the bird's thread. `finish` is the drain time-out of `nest-1`, and `leave` is its
/// time-out for leaving the flock.
fn with_a_stuck_bird(finish: Duration, leave: Duration, block: bool) -> (Nests, Vec<String>) {
    let mut nests = Nests::of(NEST, 1);
    nests.join_as("nest-1", |orders| Orders {
        drain_timeout: Some(finish),
        leave_timeout: Some(leave),
        ..orders
    });
    nests.agree();
    let names = bird_names();
    nests.start_tallies("nest-0", &names, 1024);
    assert!(raise(&nests, &names).iter().all(|count| *count == 1));
    let theirs: Vec<String> = nests.nest("nest-1").ask(Command::Local);
    let name = theirs.first().expect("nest-1 runs no bird").clone();
    nests.nest("nest-1").ask::<()>(Command::Stick { name, block });
    (nests, theirs)
}

/// Calls each bird once, and repeats no call, which could count twice. Returns their counts.
fn raise(nests: &Nests, names: &[String]) -> Vec<u64> {
    let raised = nests.raise_once("nest-0", names, PATIENCE).into_iter();
    raised.map(|raised| raised.told.expect("a bird doesn't answer").count).collect()
}

/// Sends SIGTERM to a nest, and waits until `nest-0` knows that the nest is leaving.
fn begin_to_leave(nests: &mut Nests, name: &str) -> Nest {
    let leaver = nests.take(name);
    leaver.signal("TERM");
    eventually(PATIENCE, || {
        let seen: Vec<NestSeen> = nests.nest("nest-0").ask(Command::Nests);
        match seen.iter().find(|seen| seen.name == name) {
            Some(seen) if seen.up => Err(format!("{seen:?}")),
            _ => Ok(()),
        }
    });
    leaver
}

/// Checks that all birds run and answer. Returns the number of birds that lost their state.
fn all_live(nests: &Nests) -> usize {
    let names = bird_names();
    nests.one_life_each(&names, PATIENCE);
    let counts = raise(nests, &names);
    assert!(counts.iter().all(|count| [1, 2].contains(count)), "{counts:?}");
    counts.iter().filter(|count| **count == 1).count()
}

fn a_second_signal_ends_it(block: bool) -> Result<(), String> {
    let (mut nests, _) = with_a_stuck_bird(LONG, LONG, block);
    let leaver = begin_to_leave(&mut nests, "nest-1");
    // Signal 0 only checks that the process still runs. The first SIGTERM must not end it: the nest
    // waits up to an hour for the stuck call.
    leaver.signal("0");
    leaver.signal("TERM");
    let told = Instant::now();
    leaver.ends(PATIENCE).expect("the process didn't end properly");
    let took = told.elapsed();
    nests.agree();
    assert!(all_live(&nests) >= 1, "the stuck bird must have lost its count");
    within(Duration::from_secs(3), took, "the end of the process")
}

#[test]
fn a_second_signal_ends_a_process_at_once_despite_an_unfinished_call() {
    once_in_time(|| a_second_signal_ends_it(false));
}

#[test]
fn a_second_signal_ends_a_process_at_once_despite_a_blocked_thread() {
    once_in_time(|| a_second_signal_ends_it(true));
}

#[test]
fn a_process_ends_at_its_deadline_despite_a_blocked_thread() {
    let leave = Duration::from_secs(2);
    let (mut nests, theirs) = with_a_stuck_bird(LONG, leave, true);
    nests.terminate("nest-1", 5 * leave).expect("the process didn't end properly");
    nests.agree();
    // All birds on the blocked thread lose their counts.
    assert!((1..=theirs.len()).contains(&all_live(&nests)));
}

#[test]
fn sigterm_waits_for_a_stuck_call_until_the_time_out_and_hands_over_all_birds() {
    let finish = Duration::from_secs(1);
    let (mut nests, _) = with_a_stuck_bird(finish, LONG, false);
    nests.terminate("nest-1", PATIENCE).expect("the process didn't end properly");
    nests.agree();
    assert_eq!(all_live(&nests), 0, "a bird has lost its count");
    assert_eq!(nests.downs(), [""; 0], "the nest left, so no event may say that it is down");
}
