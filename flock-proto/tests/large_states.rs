//! States that are sent in parts.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::wire::Frame;
use flock_proto::{BirdName, Fence, Input};

use crate::direct::Direct;

fn large() -> Bytes {
    (0..5_000_000_u32).map(|number| (number % 251) as u8).collect()
}

/// A flock of two nests, the second of which runs two birds.
fn flock() -> (Direct, [(usize, BirdName, Fence); 2]) {
    let mut flock = Direct::of(2);
    flock.start_all_from(1, &flock.names_of(1, "robin", 2), 0);
    flock.pass(Duration::from_millis(100));
    let birds = flock.hatching.clone().try_into().expect("two birds");
    flock.hatch();
    (flock, birds)
}

const fn is_part(frame: &Frame) -> bool {
    matches!(frame, Frame::TransferPart(_))
}

#[test]
fn a_large_state_holds_up_no_small_one_and_outlasts_a_broken_link() {
    let (mut flock, birds) = flock();
    flock.weigh(1, 0);
    for ((at, name, fence), state) in birds.clone().into_iter().zip([large(), "small".into()]) {
        let snapshot = Some(state.into());
        flock.feed(at, Input::Departed { name, fence, crashes: Vec::new(), snapshot });
    }
    while flock.bring_one_but(is_part) {}
    assert_eq!(flock.restored.keys().collect::<Vec<_>>(), [&birds[1].1]);
    assert!(flock.wire.iter().map(|(.., frame)| frame.len()).sum::<usize>() < 1_100_000);

    (0..30).for_each(|_| assert!(flock.bring_one()));
    flock.break_link(0, 1);
    flock.pass(Duration::from_millis(500));
    assert!(flock.restored.get(&birds[0].1) == Some(&large()));
}

#[test]
fn a_large_checkpoint_arrives_over_a_slow_link_although_newer_ones_follow() {
    let (mut flock, [(at, name, fence), _]) = flock();
    for number in 1..=8 {
        let snapshot = Some(large().into());
        flock.feed(at, Input::Checkpoint { name: name.clone(), fence, number, snapshot });
        for _ in 0..6 {
            flock.bring_one();
            flock.now += Duration::from_millis(150);
            (0..2).for_each(|nest| flock.feed(nest, Input::Tick));
            while flock.bring_one_but(is_part) {}
        }
    }
    assert_eq!(flock.nest(0).copies(), (1, large().len()));
}

#[test]
fn a_large_checkpoint_does_not_arrive_after_the_order_to_forget_it() {
    let (mut flock, [(at, name, fence), _]) = flock();
    let (snapshot, req) = (Some(large().into()), flock.req());
    flock.feed(at, Input::Checkpoint { name: name.clone(), fence, number: 1, snapshot });
    flock.feed(at, Input::Weigh { req, weight: 0 });
    while flock.bring_one_but(is_part) {}
    assert_eq!(flock.departing.len(), 2);
    flock.depart();
    flock.pass(Duration::from_secs(1));
    assert_eq!(flock.nest(0).copies(), (0, 0));
}
