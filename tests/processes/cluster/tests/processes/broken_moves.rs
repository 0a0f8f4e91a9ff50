//! Tests interrupted moves: one of the two nests is killed, or the bird is stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use flock_tests::counter_bird::Count;
use flock_tests::protocol::Command;
use flock_tests::{CallLedger, Nests, eventually};
use harness::Core;

use crate::NEST;
use crate::time::{PATIENCE, once_in_time, within};

/// A kill can come too late to interrupt a move. Then further rounds follow, up to this many in all.
const MOST_ROUNDS: usize = 16;
/// Size of each bird's state. It is large, so that moves take a while and a kill can interrupt
/// them.
const BYTES: usize = 256 << 10;

fn bird_names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("tally-{n:03}")).collect()
}

fn two(birds: &[String], bytes: usize) -> (Nests, CallLedger) {
    let nests = Nests::of(NEST, 2);
    nests.start_tallies("nest-0", birds, bytes);
    let mut call_ledger = CallLedger::default();
    let first = nests.raise_once("nest-0", birds, PATIENCE);
    assert!(first.iter().all(|answer| answer.told.is_ok()), "{first:?}");
    call_ledger.note(first);
    (nests, call_ledger)
}

/// Waits until each bird runs exactly once, and checks that only birds in `may_forget` lost their
/// counts. Returns the number of birds that lost theirs.
fn all_count_on(
    nests: &Nests,
    birds: &[String],
    call_ledger: &mut CallLedger,
    may_forget: &BTreeSet<String>,
) -> usize {
    nests.agree();
    nests.one_life_each(birds, PATIENCE);
    for _ in 0..2 {
        call_ledger.note(nests.raise("nest-0", birds, PATIENCE));
    }
    call_ledger.settle(|name| may_forget.contains(name))
}

/// The names in `all` that aren't in `some`.
fn without(all: &BTreeSet<String>, some: &BTreeSet<String>) -> BTreeSet<String> {
    all.difference(some).cloned().collect()
}

fn at<'a>(homes: &'a BTreeMap<String, String>, nest: &str) -> BTreeSet<String> {
    let there = homes.iter().filter(|(_, home)| *home == nest);
    there.map(|(bird, _): (&'a String, _)| bird.clone()).collect()
}

/// The birds that have moved away from `nest-0` and `nest-1`.
fn given_away(nests: &Nests) -> BTreeSet<String> {
    let gone = ["nest-0", "nest-1"].map(|nest| nests.gone_from(nest));
    gone.into_iter().flatten().collect()
}

/// Finds out which birds will move to `nest-2`. To do so, lets that nest join and leave once.
fn share_of_nest_2(nests: &mut Nests, birds: &[String]) -> BTreeSet<String> {
    nests.join("nest-2");
    nests.agree();
    let share = at(&nests.one_life_each(birds, PATIENCE), "nest-2");
    nests.leave("nest-2");
    nests.agree();
    nests.one_life_each(birds, PATIENCE);
    share
}

#[test]
fn birds_that_have_not_moved_yet_keep_their_state_when_the_new_nest_is_killed() {
    kill_the_new_nest(1);
}

/// The rounds kill the nest at this many stages of the moves, in turn.
fn kill_the_new_nest(stages: usize) {
    let _core = Core::take();
    let birds = bird_names(240);
    let (mut nests, mut call_ledger) = two(&birds, BYTES);
    let share = share_of_nest_2(&mut nests, &birds);
    let mut hit = 0;
    for round in 0..MOST_ROUNDS {
        if round >= stages && hit > 0 {
            break;
        }
        nests.forget_travels();
        nests.join("nest-2");
        // Wait for more moves in each round, so that the kill hits a later stage of the rebalancing
        // each time.
        nests.nest("nest-0").ask::<()>(Command::AwaitMoved(1 + 8 * (round % stages)));
        nests.kill("nest-2");
        nests.agree();
        nests.one_life_each(&birds, PATIENCE);
        let gone = given_away(&nests);
        let forgot = all_count_on(&nests, &birds, &mut call_ledger, &gone);
        println!("{} of {} birds had moved, {forgot} lost their state", gone.len(), share.len());
        hit += usize::from(gone.len() < share.len());
    }
    assert!(hit > 0, "in each round, all birds had moved before the kill");
    assert_eq!(nests.doubled(), [""; 0]);
}

#[test]
fn birds_that_have_moved_keep_their_state_when_the_old_nest_is_killed() {
    kill_the_old_nest(1);
}

fn kill_the_old_nest(stages: usize) {
    let _core = Core::take();
    let birds = bird_names(240);
    let (mut nests, mut call_ledger) = two(&birds, BYTES);
    let mut hit = 0;
    for round in 0..MOST_ROUNDS {
        if round >= stages && hit > 0 {
            break;
        }
        let homes = nests.one_life_each(&birds, PATIENCE);
        nests.forget_travels();
        nests.join("nest-2");
        nests.nest("nest-1").ask::<()>(Command::AwaitMoved(1 + 8 * (round % stages)));
        nests.kill("nest-1");
        nests.agree();
        let homes_now = nests.one_life_each(&birds, PATIENCE);
        let come = nests.come_to("nest-2");
        let killed = at(&homes, "nest-1");
        let left = without(&killed, &come);
        let forgot = all_count_on(&nests, &birds, &mut call_ledger, &left);
        println!(
            "{} of {} birds had not moved yet, {forgot} lost their state",
            left.len(),
            killed.len()
        );
        let to_go = left.iter().filter(|bird| homes_now[*bird] == "nest-2").count();
        hit += usize::from(to_go > 0);
        nests.join("nest-1");
        nests.agree();
        nests.one_life_each(&birds, PATIENCE);
        nests.leave("nest-2");
        nests.agree();
    }
    assert!(hit > 0, "in each round, all birds had moved before the kill");
    assert_eq!(nests.doubled(), [""; 0]);
}

#[test]
fn a_bird_that_is_stopped_during_its_move_runs_nowhere_afterwards() {
    once_in_time(stop_birds_during_their_moves);
}

fn stop_birds_during_their_moves() -> Result<(), String> {
    let mut birds = bird_names(120);
    let (mut nests, mut call_ledger) = two(&birds, 1024);
    let share = share_of_nest_2(&mut nests, &birds);
    let held: Vec<String> = share.iter().take(6).cloned().collect();
    nests.forget_travels();
    // Keep these birds busy for 4 s. This delays their moves, because a bird gets up to 5 s to
    // finish its calls before it moves.
    let begun = Instant::now();
    let hold = Duration::from_secs(4);
    let late = |name: &String| Command::RaiseLate(name.clone(), hold);
    let late: Vec<_> = held
        .iter()
        .map(|name| nests.nest("nest-0").begin::<Result<Count, String>>(late(name)))
        .collect();
    nests.join("nest-2");
    // Wait until all other birds have moved, so that only the birds in `held` are still moving.
    let others = share.len() - held.len();
    eventually(PATIENCE, || match given_away(&nests).len() {
        all if all >= others => Ok(()),
        some => Err(format!("{some} of {others} have moved")),
    });
    let gone = given_away(&nests);
    let come = nests.come_to("nest-2");
    within(hold, begun.elapsed(), "moving the other birds")?;
    assert_eq!(gone.len(), others);
    assert!(held.iter().all(|name| !come.contains(name)), "a bird has moved too soon");
    let stops: Vec<_> = held
        .iter()
        .zip(["nest-0", "nest-1", "nest-2"].iter().cycle())
        .map(|(name, nest)| {
            nests.nest(nest).begin::<Result<(), String>>(Command::Stop(name.clone()))
        })
        .collect();
    for (name, stopped) in held.iter().zip(stops) {
        assert_eq!(stopped.wait(), Ok(()), "{name}");
    }
    for (name, told) in held.iter().zip(late) {
        assert_eq!(told.wait().map(|told| told.count), Ok(2), "{name} didn't finish its call");
    }
    birds.retain(|name| !held.contains(name));
    assert_eq!(all_count_on(&nests, &birds, &mut call_ledger, &BTreeSet::new()), 0);
    for nest in ["nest-0", "nest-1", "nest-2"] {
        for gone in nests.raise_once(nest, &held, PATIENCE) {
            assert_eq!(
                gone.told,
                Err(flock_actix::calls::CallError::NoSuchBird.to_string()),
                "{}",
                gone.name
            );
        }
    }
    Ok(())
}

mod long {
    #[test]
    #[ignore = "long: further rounds"]
    fn birds_keep_their_state_when_the_new_nest_is_killed_at_later_stages() {
        super::kill_the_new_nest(4);
    }

    #[test]
    #[ignore = "long: further rounds"]
    fn birds_keep_their_state_when_the_old_nest_is_killed_at_later_stages() {
        super::kill_the_old_nest(4);
    }
}
