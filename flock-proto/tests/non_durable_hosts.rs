//! Tests a flock in which a species is durable on some nests, and not on others.

use std::time::Duration;

use flock_proto::wire::Frame;
use flock_proto::{BirdName, Exclusion, Input, Me, NestState, SpeciesRules, Why};

use crate::common::SECOND;
use crate::direct::{Direct, SPECIES};

fn make_durable(me: &mut Me) {
    me.hosting.species.insert(SPECIES, SpeciesRules { durable: true, ..SpeciesRules::default() });
}

/// A flock with one nest for each entry, which says whether the species is durable there.
fn flock(durable: &[bool]) -> Direct {
    let mut flock = Direct::none();
    for &is_durable in durable {
        add(&mut flock, is_durable);
        flock.come_up();
    }
    flock.pass(2 * SECOND);
    flock
}

fn add(flock: &mut Direct, is_durable: bool) -> usize {
    flock.add(Duration::ZERO, |me, _| {
        if is_durable {
            make_durable(me)
        }
    })
}

fn start_on(flock: &mut Direct, at: usize) -> BirdName {
    let name = flock.names_of(at, "robin", 1).remove(0);
    flock.start_from(at, &name, 3);
    name
}

#[test]
fn a_durable_bird_hatches_only_when_every_non_durable_host_has_its_record() {
    let mut flock = flock(&[false, false, true]);
    flock.muted.insert(1);
    let name = start_on(&mut flock, 2);
    flock.pass(SECOND / 10);
    assert_eq!(flock.hatching, []);
    flock.muted.clear();
    flock.bring();
    assert_eq!((flock.hatching.len(), flock.why[&name]), (1, Why::Start));
}

#[test]
fn a_lost_request_for_acknowledgements_is_repeated() {
    let mut flock = flock(&[false, true]);
    start_on(&mut flock, 1);
    flock.wire.retain(|(_, _, frame)| !matches!(Frame::decode(frame), Ok(Frame::Ops(_))));
    flock.pass(2 * SECOND);
    assert_eq!(flock.hatching.len(), 1);
}

#[test]
fn a_bird_that_moved_to_a_durable_host_does_not_return_when_that_host_dies() {
    let mut flock = flock(&[false]);
    let names = flock.names_of(0, "robin", 20);
    for name in &names {
        flock.start_from(0, name, 3);
    }
    flock.hatch();
    add(&mut flock, true);
    flock.come_up();
    while flock.hatching.is_empty() {
        flock.depart();
        flock.pass(SECOND / 1000);
    }
    let moved = flock.hatching.len();
    assert!(flock.hatching.iter().all(|(at, name, _)| *at == 1 && flock.why[name] == Why::Move));
    let hatched: Vec<_> = flock.hatching.iter().map(|(_, name, _)| name.clone()).collect();
    flock.kill(1);
    flock.pass(10 * SECOND);
    assert!(flock.hatching.iter().all(|(_, name, _)| !hatched.contains(name)));
    assert!(flock.nest(0).unplaced() >= moved);
    assert!(hatched.iter().all(|name| flock.nest(0).find(name).unwrap().labels.is_empty()));
}

#[test]
fn a_non_durable_host_is_excluded_once_the_last_one_is_gone() {
    let mut flock = flock(&[false, true, true]);
    flock.kill(0);
    flock.pass(5 * SECOND);
    let late = add(&mut flock, false);
    flock.pass(20 * SECOND);
    let why = Exclusion(SPECIES);
    assert_eq!(flock.excluded, [((1, late), why), ((2, late), why)].into());
    assert_eq!(flock.nest(late).view().my_state(), Some(NestState::Joining));
    assert_eq!(flock.nest(1).view().members().len(), 2);
}

#[test]
fn a_non_durable_host_without_a_weight_joins_unless_the_birds_may_sleep() {
    for (idle_after, state) in [(None, NestState::Up), (Some(SECOND), NestState::Joining)] {
        let mut flock = Direct::none();
        flock.add(Duration::ZERO, |me, _| {
            let rules = SpeciesRules { durable: true, idle_after, ..SpeciesRules::default() };
            me.hosting.species.insert(SPECIES, rules);
        });
        flock.come_up();
        let tool = flock.add(Duration::ZERO, |me, _| me.weight = 0);
        flock.pass(20 * SECOND);
        assert_eq!(flock.nest(tool).view().my_state(), Some(state));
    }
}

#[test]
fn two_non_durable_hosts_that_come_together_do_not_vouch_for_each_other() {
    let mut flock = flock(&[true]);
    let late = [add(&mut flock, false), add(&mut flock, false)];
    flock.pass(20 * SECOND);
    for nest in late {
        assert_eq!(flock.nest(nest).view().my_state(), Some(NestState::Joining));
    }
}

#[test]
fn a_non_durable_host_returns_after_a_partition() {
    let mut flock = flock(&[false, true]);
    flock.muted.insert(0);
    flock.pass(15 * SECOND);
    assert_eq!(flock.nest(1).view().members().len(), 1);
    flock.muted.clear();
    flock.break_link(0, 1);
    flock.pass(5 * SECOND);
    assert_eq!((flock.nest(1).view().members().len(), flock.excluded.len()), (2, 0));
}

#[test]
fn a_flock_of_non_durable_hosts_does_not_merge_with_one_that_has_none() {
    let mut flock = flock(&[true]);
    let stranger = flock.add(Duration::ZERO, |me, _| me.seeds.clear());
    flock.pass(SECOND);
    flock.feed(stranger, Input::Hints(vec!["0".into()]));
    flock.pass(20 * SECOND);
    assert_eq!((flock.nest(0).view().members().len(), flock.excluded.len()), (1, 1));
}
