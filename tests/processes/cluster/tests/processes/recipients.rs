//! Tests travelling recipients, groups, the order of casts and losses, among nests that share no memory.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use flock_tests::protocol::RelayCommand::{
    self, CallAll, CallOne, CallSubscribers, Cast, Crash, Join, Members, StartOn, Subscribe,
    TakeHeard,
};
use flock_tests::protocol::{Command, Health, Orders, Route};
use flock_tests::{Nests, eventually};
use serde::de::DeserializeOwned;

use crate::NEST;

const SOON: Duration = Duration::from_secs(40);
const BOTH: [&str; 2] = ["east", "west"];

/// They fit into a bird's mailbox.
const NUMBERS: Range<u32> = 0..300;

#[test]
fn recipients_travel_between_processes_and_get_casts_in_order() {
    let both @ [home, _] = BOTH;
    let nests = flock(both);
    // The second recipient of a listener is equal to the first.
    both.repeat(2).into_iter().for_each(|nest| ask(&nests, nest, Subscribe));
    for sender in both {
        assert_eq!(ask::<Vec<String>>(&nests, sender, CallSubscribers), both);
        for route in [Route::Bird, Route::Subscribers] {
            ask::<()>(&nests, sender, Cast(route, NUMBERS));
            await_heard(&nests, &both, NUMBERS, &format!("{route:?} {sender}, bird on {home}"));
        }
    }
    assert_all_frames_were_understood(&nests);
}

#[test]
fn a_snapshot_takes_recipients_to_another_process_where_they_end_with_their_nests() {
    let both @ [home, other] = BOTH;
    let mut nests = flock(both);
    both.into_iter().for_each(|nest| ask(&nests, nest, Subscribe));
    let guest = format!("{home}-guest");
    join(&mut nests, &guest, "guest");
    ask::<()>(&nests, &guest, Subscribe);

    let heir = format!("{other}-heir");
    join(&mut nests, &heir, home);
    nests.leave(home);
    nests.agree();
    // Casts that meet a move may overtake each other. So the guest first finds the bird with a call.
    for caller in [&heir, &guest] {
        await_subscribers(&nests, caller, &[other, &guest]);
    }
    ask::<()>(&nests, &guest, Cast(Route::Bird, NUMBERS));
    await_heard(&nests, &[other, &guest], NUMBERS, &format!("bird on {heir}"));
    assert_all_frames_were_understood(&nests);

    nests.kill(&guest);
    await_subscribers(&nests, &heir, &[other]);
}

#[test]
fn each_process_lists_and_calls_the_members_of_the_other_and_casts_to_them_in_order() {
    let both = BOTH;
    let mut nests = Nests::keyed(NEST, 0);
    both.into_iter().for_each(|nest| join(&mut nests, nest, nest));
    both.into_iter().for_each(|nest| ask(&nests, nest, Join));
    for sender in both {
        assert_eq!(members(&nests, sender), both.map(|nest| (nest.into(), None)));
        for route in [Route::Group, Route::Members] {
            ask::<()>(&nests, sender, Cast(route, NUMBERS));
            await_heard(&nests, &both, NUMBERS, &format!("{route:?} {sender}"));
        }
        let answers: BTreeSet<String> = ask(&nests, sender, CallAll(7));
        assert_eq!(Vec::from_iter(answers), both);
        await_heard(&nests, &both, 7..8, &format!("a call of {sender}"));
    }
    assert_all_frames_were_understood(&nests);
}

#[test]
fn a_bird_that_is_the_only_member_gets_the_calls_and_broadcasts_of_another_process() {
    let both @ [home, other] = BOTH;
    let nests = flock(both);
    ask::<()>(&nests, other, Subscribe);
    assert_eq!(members(&nests, other), [(home.into(), Some("relay".into()))]);
    assert_eq!(ask::<String>(&nests, other, CallOne(7)), home);
    await_heard(&nests, &[other], 7..8, &format!("a call of {other}"));
    ask::<()>(&nests, other, Cast(Route::Group, NUMBERS));
    await_heard(&nests, &[other], NUMBERS, &format!("broadcasts of {other}"));
    assert_all_frames_were_understood(&nests);
}

#[test]
fn a_member_that_moves_to_another_process_gets_the_later_broadcasts_of_both_once() {
    let both @ [home, other] = BOTH;
    let mut nests = flock(both);
    ask::<()>(&nests, other, Subscribe);
    let [heir, guest] = [format!("{other}-heir"), format!("{home}-guest")];
    join(&mut nests, &heir, home);
    join(&mut nests, &guest, "guest");
    nests.leave(home);
    nests.agree();
    await_subscribers(&nests, &heir, &[other]);
    for sender in [other, &guest] {
        assert_eq!(members(&nests, sender), [(heir.clone(), Some("relay".into()))]);
        ask::<()>(&nests, sender, Cast(Route::Group, NUMBERS));
        await_heard(&nests, &[other], NUMBERS, &format!("{sender}, bird on {heir}"));
    }
    assert_all_frames_were_understood(&nests);
}

#[test]
fn each_process_learns_that_a_bird_on_the_other_has_lost_its_state() {
    let both @ [_, other] = BOTH;
    assert_eq!(ask::<String>(&flock(both), other, Crash), "Crash");
}

/// Starts two nests, each with its own name as its label, and the bird on the first.
fn flock(both @ [home, other]: [&str; 2]) -> Nests {
    let mut nests = Nests::keyed(NEST, 0);
    both.into_iter().for_each(|nest| join(&mut nests, nest, nest));
    ask::<()>(&nests, other, StartOn(home.into()));
    nests
}

fn join(nests: &mut Nests, name: &str, label: &str) {
    nests.join_as(name, |orders| Orders { relay_label: Some(label.into()), ..orders });
    nests.agree();
}

#[track_caller]
fn ask<T: DeserializeOwned>(nests: &Nests, nest: &str, command: RelayCommand) -> T {
    try_to_ask(nests, nest, command).unwrap()
}

fn try_to_ask<T: DeserializeOwned>(
    nests: &Nests,
    nest: &str,
    command: RelayCommand,
) -> Result<T, String> {
    nests.nest(nest).ask(Command::Relay(command))
}

fn members(nests: &Nests, nest: &str) -> Vec<(String, Option<String>)> {
    ask(nests, nest, Members)
}

/// Waits until the listeners of these nests have got the numbers, each once and in order.
#[track_caller]
fn await_heard(nests: &Nests, listeners: &[&str], numbers: Range<u32>, what: &str) {
    for nest in listeners {
        let mut heard = Vec::new();
        eventually(SOON, || {
            heard.extend(ask::<Vec<u32>>(nests, nest, TakeHeard));
            let is_whole = heard.len() >= numbers.len();
            is_whole.then_some(()).ok_or_else(|| format!("{what}: {nest} has only {heard:?}"))
        });
        assert_eq!(heard, Vec::from_iter(numbers.clone()), "{what}: {nest}");
    }
}

/// Waits until the bird's recipients that are still connected are those of these nests.
#[track_caller]
fn await_subscribers(nests: &Nests, caller: &str, expected: &[&str]) {
    eventually(SOON, || match try_to_ask::<Vec<String>>(nests, caller, CallSubscribers)? {
        found if found == expected => Ok(()),
        found => Err(format!("{caller} reaches {found:?}")),
    });
}

#[track_caller]
fn assert_all_frames_were_understood(nests: &Nests) {
    for nest in nests.all() {
        let Health { panics, noticed, .. } = nest.ask(Command::Health);
        assert_eq!((panics, noticed), (0, 0), "{}", nest.name());
    }
}
