//! Grounded birds and their revival.

use std::time::Duration;

use crate::direct::Direct;
use flock_proto::{Answer, BirdName, Fence, Input, ReqId};

/// Starts a bird on nest 0, which owns its name.
fn bird(nests: &mut Direct) -> (BirdName, Fence) {
    let name = nests.names_of(0, "robin", 1).remove(0);
    nests.start_from(0, &name, 1);
    (name, hatch(nests))
}

fn hatch(nests: &mut Direct) -> Fence {
    let fence = nests.hatching.first().expect("a bird is to hatch").2;
    nests.hatch();
    nests.pass(Duration::from_millis(100));
    fence
}

fn ground(nests: &mut Direct, name: &BirdName, fence: Fence, reason: &str) {
    let reason = reason.to_owned();
    nests.feed(0, Input::Grounded { name: name.clone(), fence, reason, crashes: 6 });
    nests.pass(Duration::from_millis(100));
}

fn revive(nests: &mut Direct, at: usize, name: &BirdName) -> (usize, ReqId) {
    let (req, deadline) = (nests.req(), nests.now + Duration::from_secs(5));
    nests.feed(at, Input::Revive { req, name: name.clone(), deadline });
    nests.pass(Duration::from_secs(1));
    (at, req)
}

#[test]
fn a_revival_is_answered_after_the_bird_has_hatched() {
    let mut nests = Direct::of(2);
    let (name, mut fence) = bird(&mut nests);
    for at in [0, 1] {
        ground(&mut nests, &name, fence, "panicked: boom");
        assert!(nests.hatching.is_empty());
        let asked = revive(&mut nests, at, &name);
        assert_eq!(nests.answers.get(&asked), None, "the bird hasn't hatched yet");
        fence = hatch(&mut nests);
        assert_eq!(nests.answers.get(&asked), Some(&Answer::Revived));
    }
}

#[test]
fn a_revival_fails_if_the_bird_is_grounded_again_before_it_has_hatched() {
    let mut nests = Direct::of(2);
    let (name, fence) = bird(&mut nests);
    ground(&mut nests, &name, fence, "panicked: boom");
    let asked = revive(&mut nests, 1, &name);
    let (_, _, fence) = nests.hatching.remove(0);
    ground(&mut nests, &name, fence, "panicked: again");
    let reason = "panicked: again".to_owned();
    assert_eq!(nests.answers.get(&asked), Some(&Answer::HatchFailed { reason }));
}
