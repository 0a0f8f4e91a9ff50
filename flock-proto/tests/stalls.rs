//! A nest that was late itself blames no peer before it has read what has arrived meanwhile.

use std::time::Duration;

use flock_proto::wire::{Frame, Header, Suspected};
use flock_proto::{Hlc, Input};

use crate::direct::Direct;

const MOMENT: Duration = Duration::from_millis(10);

/// Two nests. The first suspects the second, which has been silent for this long since.
fn suspected_for(time: Duration) -> Direct {
    let mut flock = Direct::of(2);
    flock.frozen.insert(1);
    while flock.nest(0).suspects().is_empty() {
        flock.pass(MOMENT);
    }
    flock.pass(time);
    flock
}

fn is_alone(flock: &Direct) -> bool {
    flock.nest(0).alive().is_empty()
}

#[test]
fn a_nest_that_resumes_reads_a_refutation_before_its_overdue_verdict() {
    let mut flock = suspected_for(Duration::from_secs(2));
    // The first nest pauses beyond the end of the suspicion. Its timer fires before it reads a frame.
    flock.now += Duration::from_secs(3);
    flock.frozen.clear();
    flock.feed(0, Input::Tick);
    assert!(!is_alone(&flock));
    // It has closed the silent link long ago.
    flock.break_link(0, 1);
    flock.pass(Duration::from_secs(10));
    assert_eq!((flock.nest(0).suspects(), flock.gone), (Vec::new(), Vec::new()));
}

#[test]
fn a_stall_that_the_driver_reports_postpones_a_verdict_for_a_moment() {
    let mut flock = suspected_for(Duration::from_millis(4600));
    flock.feed(0, Input::Stalled { until: flock.now });
    flock.pass(Duration::from_millis(400));
    assert!(!is_alone(&flock));
    flock.pass(Duration::from_millis(200));
    assert!(is_alone(&flock));
}

#[test]
fn a_nest_that_is_always_late_still_notices_a_dead_peer() {
    let mut flock = suspected_for(Duration::ZERO);
    for _ in 0..20 {
        flock.now += Duration::from_secs(1);
        flock.feed(0, Input::Tick);
    }
    assert!(is_alone(&flock));
}

#[test]
fn a_frame_that_has_overtaken_a_long_backlog_says_nothing_about_clocks() {
    let mut flock = Direct::of(2);
    let author = flock.nest(1).id();
    let stamp = Hlc::at(flock.now + Duration::from_secs(20));
    let header = Header { hops: 0, stamp, author, dest: flock.nest(0).id() };
    let frame = Frame::Suspected(Suspected { incarnation: 0 }).encode(header);
    flock.feed(0, Input::Frame { from: author, frame });
    assert_eq!(flock.skews, []);
    let frame = Frame::DialledBack(()).encode(header);
    flock.feed(0, Input::Frame { from: author, frame });
    assert_eq!(flock.skews.len(), 1);
}

#[test]
fn a_suspect_whose_other_frames_keep_arriving_lives_for_another_minute() {
    let mut flock = Direct::of(2);
    let mut pass_without_pings = |seconds: u32| {
        for _ in 0..seconds * 10 {
            flock.now += 10 * MOMENT;
            (0..2).for_each(|at| flock.feed(at, Input::Tick));
            while flock.bring_one_but(|frame| matches!(frame, Frame::Swim(_) | Frame::Suspected(_)))
            {
            }
        }
        is_alone(&flock)
    };
    assert_eq!([pass_without_pings(50), pass_without_pings(30)], [false, true]);
}

#[test]
fn a_nest_whose_timers_wait_behind_a_backlog_keeps_its_links_and_its_place() {
    let mut flock = Direct::of(2);
    for _ in 0..100 {
        flock.now += 25 * MOMENT;
        flock.feed(0, Input::Tick);
        flock.feed(1, Input::Behind);
        while flock.bring_one_but(|frame| !matches!(frame, Frame::Heartbeat(_))) {}
    }
    assert!(!is_alone(&flock));
}
