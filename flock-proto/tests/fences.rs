//! After its nest crashes, a bird must get a higher fencing token than before, even if the nests'
//! clocks differ.

use std::time::Duration;

use flock_proto::{Config, Fence, Input, Me};

use crate::common::names;
use crate::direct::{Direct, SPECIES};

/// How far the crashed nest's clock is ahead of the other nests' clocks.
const AHEAD: Duration = Duration::from_secs(3);

/// Hatches a bird on a nest whose clock is ahead, and kills that nest before the others learn of
/// the hatch. The bird then hatches on another nest. Returns its fencing tokens from before and
/// after the crash.
fn fences_before_and_after_a_crash(fenced: bool) -> (Fence, Fence) {
    let tune = move |me: &mut Me, config: &mut Config| {
        me.fenced.extend(fenced.then_some(SPECIES));
        config.clock_skew = AHEAD + Duration::from_secs(1);
    };
    let mut flock = Direct::none();
    flock.add(Duration::ZERO, tune);
    flock.add(Duration::ZERO, tune);
    flock.come_up();
    flock.start_all_from(0, &names(40), 1);
    flock.pass(Duration::from_millis(100));
    flock.hatch();
    flock.pass(Duration::from_secs(1));
    let ahead = flock.add(AHEAD, tune);
    while flock.departing.is_empty() {
        flock.pass(Duration::from_millis(1));
    }
    let (from, name, fence) = flock.departing.remove(0);
    let departed =
        Input::Departed { name: name.clone(), fence, crashes: Vec::new(), snapshot: None };
    flock.feed(from, departed);
    flock.now += Duration::from_millis(100);
    while !flock.hatching.iter().any(|(at, bird, _)| (*at, bird) == (ahead, &name)) {
        assert!(flock.bring_one(), "the bird never moved");
    }
    let hatched = |flock: &Direct| {
        flock.hatching.iter().find(|(_, bird, _)| *bird == name).map(|(_, _, fence)| *fence)
    };
    let before = hatched(&flock).expect("the bird hatches");
    flock.kill(ahead);
    assert_eq!(hatched(&flock), None);
    for _ in 0..1000 {
        flock.pass(Duration::from_millis(10));
        if let Some(after) = hatched(&flock) {
            return (before, after);
        }
    }
    panic!("the bird doesn't hatch again");
}

#[test]
fn a_fenced_bird_gets_a_greater_fence_after_a_crash_though_the_clock_was_ahead() {
    let (before, after) = fences_before_and_after_a_crash(true);
    assert!(after > before, "{after:?} after {before:?}");
}

/// Shows that the setting `fenced` is needed, and that the test above can fail.
#[test]
fn without_the_setting_a_bird_may_get_a_lower_fence() {
    let (before, after) = fences_before_and_after_a_crash(false);
    assert!(after < before, "{after:?} after {before:?}");
}

#[test]
fn the_next_owner_of_a_free_name_exceeds_a_fence_from_a_clock_that_was_ahead() {
    const HOUR: Duration = Duration::from_secs(3600);
    let mut flock = Direct::of(3);
    let ahead = flock.add(HOUR, |_, _| {});
    flock.come_up();
    // The clock is corrected, but the nest's timestamps stay ahead.
    flock.feed(ahead, Input::SystemClock { ahead: -(HOUR.as_micros() as i64) });
    flock.pass(Duration::from_secs(10));
    let name = flock.names_of(ahead, "bird", 1).remove(0);
    let start = |flock: &mut Direct| {
        flock.start_from(0, &name, 1);
        flock.pass(Duration::from_millis(100));
        let (_, _, fence) = *flock.hatching.first().expect("the bird hatches");
        flock.hatch();
        fence
    };
    let before = start(&mut flock);
    let (req, deadline) = (flock.req(), flock.now + Duration::from_secs(5));
    flock.feed(0, Input::Stop { req, name: name.clone(), deadline });
    flock.pass(Duration::from_millis(100));
    flock.end();
    // The report of the instance's end is repeated only for a while.
    flock.pass(2 * Config::default().aftermath);
    flock.weigh(ahead, 0);
    assert!(start(&mut flock) > before);
}
