//! What the driver is told about a bird that departs, or that had a rival.

use std::time::Duration;

use flock_proto::{BirdName, Fence, Input, Policy, Suspension};

use crate::direct::Direct;

/// Two nests, and a bird that runs on nest 0. The clock of that nest is ahead, so its fencing tokens
/// are the greater ones.
fn one_bird(policy: Policy) -> (Direct, BirdName) {
    let mut flock = Direct::none();
    for ahead in [Duration::from_secs(3), Duration::ZERO] {
        flock.add(ahead, |_, config| config.policy = policy);
    }
    flock.come_up();
    let name = flock.names_of(0, "bird", 1).remove(0);
    flock.start_from(0, &name, 0);
    flock.pass(Duration::from_millis(100));
    flock.hatch();
    flock.pass(Duration::from_secs(1));
    (flock, name)
}

#[test]
fn a_moving_bird_must_hurry_when_its_nest_loses_the_quorum() {
    let (mut flock, name) = one_bird(Policy::Majority);
    flock.weigh(0, 0);
    assert_eq!(flock.nest(0).suspension_of(&name), Some(Suspension::Move));
    assert_eq!(flock.hurried, []);

    flock.muted.insert(0);
    flock.pass(Duration::from_secs(15));
    assert_eq!(flock.nest(0).suspension_of(&name), Some(Suspension::NoQuorum));
    assert_eq!(flock.hurried, [(0, name)]);
}

#[test]
fn a_bird_learns_of_the_end_of_a_rival_that_had_a_lower_token() {
    let (mut flock, name) = one_bird(Policy::Available);
    flock.muted.insert(0);
    flock.pass(Duration::from_secs(15));
    assert_eq!(flock.hatching.len(), 1, "nest 1 has taken the bird over");
    let first_fence = flock.hatching[0].2;
    flock.hatch();
    flock.break_link(0, 1);
    flock.muted.clear();
    flock.pass(Duration::from_secs(30));
    assert_eq!(flock.nest(1).suspension_of(&name), Some(Suspension::Heal));

    flock.rivalled.clear();
    flock.feed(1, Input::Idled { name: name.clone(), fence: first_fence, called: false });
    flock.pass(Duration::from_secs(1));
    assert_eq!(flock.rivalled.first(), Some(&(0, name)));
}

#[test]
fn the_birds_of_a_nest_that_leaves_while_its_successor_joins_are_told_of_a_move() {
    let mut flock = Direct::of(1);
    let name = flock.names_of(0, "bird", 1).remove(0);
    flock.start_from(0, &name, 0);
    flock.hatch();
    flock.add(Duration::ZERO, |_, _| {});
    while flock.nest(0).view().members().len() < 2 {
        if !flock.bring_one() {
            flock.now += Duration::from_millis(1);
            [0, 1].into_iter().for_each(|nest| flock.feed(nest, Input::Tick));
        }
    }
    let req = flock.req();
    flock.feed(0, Input::Leave { req });
    assert!(flock.nest(0).leaves_without_successor(), "the successor isn't on the ring yet");
    assert_eq!(flock.nest(0).suspension_of(&name), Some(Suspension::Move));
}

#[test]
fn an_instance_that_ended_before_this_one_began_is_no_rival_however_often_it_is_reported() {
    // The bird crashes too often on nest 0, and is revived before or after it goes to nest 1.
    for revives_first in [false, true] {
        let (mut flock, name) = one_bird(Policy::Available);
        let revive = |flock: &mut Direct| {
            let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(5));
            flock.feed(0, Input::Revive { req, name: name.clone(), deadline });
            flock.pass(Duration::from_secs(1));
            flock.hatch();
        };
        let (fence, reason) = (Fence(u64::MAX), "on purpose".into());
        flock.feed(0, Input::Grounded { name: name.clone(), fence, reason, crashes: 6 });
        if revives_first {
            revive(&mut flock);
        }
        flock.weigh(0, 0);
        flock.depart();
        revive(&mut flock);

        flock.break_link(0, 1);
        flock.pass(Duration::from_secs(3));
        assert_eq!(flock.rivalled, [], "{revives_first}");
    }
}
